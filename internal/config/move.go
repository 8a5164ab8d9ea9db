package config

import "time"

// Move is the identity with which coordinators administer backends, and how they move users between them.
type Move struct {
	Authname     string `toml:"authname" doc:"A user in admins in every backend's imapd.conf. Empty: no moves, and the map is not reconciled with the backends."`
	PasswordFile string `toml:"password_file" doc:"File that holds its password. Read again for each connection."`
	Password     string `toml:"password" doc:"Its password, for test setups only (node.development)."`

	Settle     Wait     `toml:"settle" doc:"Time from the start of a plan to its first move. An MTA that looks up the transport in the socketmap must have delivered what it has queued for the old backend by then, or that mail bounces. Unless you set this key, a plan waits only if [a transport map may be in use](../design/moves.md#the-wait-for-mta-queues)."`
	Keep       Duration `toml:"keep" doc:"How long the files of a moved user stay on the old backend, if Cyrus leaves them there."`
	Rate       Rate     `toml:"rate" doc:"Default limit for copying from one backend and to one backend: bytes per second, or a quoted rate such as 40MB/s. 0: no limit."`
	RetryDelay Duration `toml:"retry_delay" doc:"Time before a move is tried again. It doubles after each failure; the third failure ends the move."`
	Timeout    Duration `toml:"timeout" doc:"How long a move waits for an unreachable backend before it fails."`
}

// Wait is a duration whose default applies only where it is needed.
type Wait struct {
	Duration time.Duration
	Explicit bool // the configuration sets it, even if to its default
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (w *Wait) UnmarshalText(text []byte) error {
	var d Duration
	if err := d.UnmarshalText(text); err != nil {
		return err
	}
	*w = Wait{d.Duration, true}
	return nil
}

func (w Wait) String() string { return Duration{w.Duration}.String() }

func defaultMove() Move {
	return Move{Settle: Wait{Duration: 15 * time.Minute}, Keep: seconds(24 * 3600), Rate: 20_000_000, RetryDelay: seconds(60), Timeout: seconds(600)}
}

func (c *Config) validateMove(k *checker) {
	m := &c.Move
	k.secret("move", m.PasswordFile, m.Password, c.Node.Development)
	k.rate("move.rate", m.Rate)
	if m.Authname != "" && m.PasswordFile == "" && m.Password == "" {
		k.add("move.password_file", "name a file that holds the password of "+m.Authname, "is not set")
	}
}
