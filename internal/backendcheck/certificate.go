package backendcheck

import (
	"murder/internal/mbox"
	"murder/internal/tlsconf"
)

// Certificate judges when a backend's certificate expires. It returns nothing if no date matters.
func Certificate(server mbox.Server, e tlsconf.Expiry) []Result {
	const check = "certificate"
	switch {
	case e.IsZero():
		return nil
	case e.Soon():
		return []Result{result(check, Problem, "%v; %s", e, RenewalAdvice(server))}
	}
	return []Result{result(check, OK, "%v", e)}
}

// RenewalAdvice puts trust first: a new certificate that the nodes refuse would lock out the backend's users.
func RenewalAdvice(server mbox.Server) string {
	return "renew the backend's tls_server_cert with its chain; if the new one is self-signed or has a new CA, first add that to ca_file, or run " +
		"murderctl backend set " + shellWord(string(server)) + " --certificate FILE"
}
