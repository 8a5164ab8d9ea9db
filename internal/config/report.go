package config

import (
	"io"
	"maps"
)

// DumpForReport writes all keys for a bug report. Besides passwords, it hides commands and queries, which can contain one.
// URLs are left to package redact.
func (c *Config) DumpForReport(w io.Writer) error {
	const hidden = "(hidden)"
	public := *c
	if len(c.Failover.FenceExec) > 0 {
		public.Failover.FenceExec = []string{hidden}
	}

	public.Users.SQL = maps.Clone(c.Users.SQL)
	for name, source := range public.Users.SQL {
		source.Query = hidden
		public.Users.SQL[name] = source
	}
	return public.Dump(w, false, false)
}
