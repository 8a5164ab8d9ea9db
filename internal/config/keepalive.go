package config

import "time"

// Keepalive is the TCP keepalive of mail clients' connections.
type Keepalive struct {
	Idle     Duration `toml:"idle" doc:"How long a connection is quiet before it is probed. A longer time saves phones' batteries; keep it below the idle timeout of your firewalls. Cyrus: tcp_keepalive_idle."`
	Interval Duration `toml:"interval" doc:"Time between unanswered probes. Cyrus: tcp_keepalive_intvl."`
	Count    int      `toml:"count" doc:"Number of unanswered probes that close the connection. Cyrus: tcp_keepalive_cnt."`
}

// Tolerance returns the longest network outage that a quiet connection always survives.
func (c Keepalive) Tolerance() time.Duration { return c.Interval.Duration * time.Duration(c.Count-1) }

// validate applies Linux's limits, above which listening would fail.
func (c Keepalive) validate(k *checker) {
	period := func(key string, d Duration) {
		if d.Duration < time.Second || d.Duration > 9*time.Hour {
			k.add(key, "", "%s is out of range: want 1s to 9h", d)
		}
	}
	period("keepalive.idle", c.Idle)
	period("keepalive.interval", c.Interval)

	if c.Count < 1 || c.Count > 127 {
		k.add("keepalive.count", "", "%d is out of range: want 1 to 127", c.Count)
	}
}
