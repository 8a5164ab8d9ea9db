package config

import "path/filepath"

// Failover says how coordinators make sure that a backend is off before its replica takes over.
type Failover struct {
	FenceExec []string `toml:"fence_exec" doc:"Program and arguments that power a backend off or disconnect it. The servername is appended. It must exit with 0 within two minutes, and only once the backend is off. Empty: murderctl backend fail-over needs --is-off."`
}

func (c *Config) validateFailover(k *checker) {
	if argv := c.Failover.FenceExec; len(argv) > 0 && !filepath.IsAbs(argv[0]) {
		k.add("failover.fence_exec", `write it as ["/usr/local/sbin/fence", "argument"]`, "%q is not an absolute path", argv[0])
	}
}
