package admin

import "strings"

// UnknownServer reports whether frontends refuse to connect, with backend.ErrUnknown.
func (h BackendHealth) UnknownServer() bool {
	return strings.HasPrefix(h.Worst.Failure.LastError, "unknown server")
}

// UnknownServerAdvice is the next step for a server that only the map names. An intruder may have written that name,
// and registering it would hand over the passwords.
func UnknownServerAdvice(server string) string {
	return "if you do not run this server, do not register it, and follow docs/runbooks/compromise.md; only if you do: " +
		Suggest("backend add", server)
}
