package config

import "path/filepath"

// SMTPAuth checks the logins of the MTA's clients.
type SMTPAuth struct {
	Socket         string   `toml:"socket" doc:"Path of the Unix socket. Without users, only its owner and group can connect. It gets the group of a directory with the set-group-ID bit."`
	Users          []string `toml:"users" doc:"The only local accounts that may connect, by name or number, whatever their groups. Linux only."`
	MaxConnections int      `toml:"max_connections" doc:"Maximum concurrent connections. Each SMTP server process of the MTA uses one."`
}

// Addrs returns the socket as a list, which is empty while it is off.
func (s *SMTPAuth) Addrs() []string {
	if s.Socket == "" {
		return nil
	}
	return []string{s.Socket}
}

// Permissions returns who may use the socket. The systemd unit cannot give it the MTA's group, so with a list of users
// the peer's credentials decide instead of the mode.
func (s *SMTPAuth) Permissions() *Socket {
	if len(s.Users) > 0 {
		return &Socket{Mode: "0666", Users: s.Users}
	}
	return &Socket{Mode: "0660"}
}

func (c *Config) validateSMTPAuth(k *checker) {
	k.atLeast("smtp_auth.max_connections", c.SMTPAuth.MaxConnections, 1)

	switch path := c.SMTPAuth.Socket; {
	case path == "":
	case !filepath.IsAbs(path):
		k.add("smtp_auth.socket", "for an MTA on another host, run a frontend there", "%q is not an absolute path: the protocol is not safe over TCP", path)
	default:
		k.address("smtp_auth.socket", path, true)
	}
}
