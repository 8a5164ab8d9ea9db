package cyrusconf

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
)

// FromRemote returns the part of a description that another process may choose: names, namespace, ports, TLS mode and
// the replication timeout. It has no path, program, address or password. The caller must check the logins' names.
func FromRemote(s Server) (Server, error) {
	if s.Namespace == nil {
		return Server{}, errors.New("it has no namespace")
	}
	l := s.Listen
	for _, port := range []string{l.IMAP, l.POP3, l.Sieve, l.LMTP, cmp.Or(l.Sync, syncPort)} {
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return Server{}, fmt.Errorf("%.40q is not a port", port)
		}
	}

	kept := Server{Name: s.Name, Namespace: s.Namespace, Listen: l, TLS: TLS{Mode: s.TLS.Mode},
		MUPDATE: Login{Name: s.MUPDATE.Name}, Proxy: Login{Name: s.Proxy.Name}, Admin: Login{Name: s.Admin.Name}}
	if s.Replication != nil {
		kept.Replication = &Replication{TimeoutSeconds: s.Replication.TimeoutSeconds}
	}
	return kept, kept.Validate()
}
