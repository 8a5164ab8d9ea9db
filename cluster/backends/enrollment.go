package backends

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/auth/pwhash"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

// Draft returns the record that a backend has, or would get, with a change and a MUPDATE identity. It stores nothing.
func (r *Registry) Draft(v *fsm.View, change admin.BackendChange) (fsm.Backend, error) {
	name, _ := r.spelling(change.Server)
	b, err := record(v, name)
	if err != nil {
		return b, err
	}

	if b.Login.Authname == "" {
		b.Login.Authname = r.newAuthname(v, name)
	}
	err = cmp.Or(checkName(name), applyChange(&b, change), changeZone(v, &b, change.Zone))
	return b, err
}

// Enroll stores a Draft with the MUPDATE password and the certificate of the host that now has its name. Those of an earlier
// host stop working, the password at the first login with the new one. It is safe to repeat.
func (r *Registry) Enroll(ctx context.Context, change admin.BackendChange, password string, certificate []byte) error {
	return retry(func() error {
		v, err := r.current(ctx)
		if err != nil {
			return err
		}
		b, err := r.Draft(v, change)
		if err != nil {
			return err
		}

		if certificate != nil && !slices.Contains(b.Certificates, string(certificate)) {
			b.Certificates = []string{string(certificate)}
		}
		stored, err := pwhash.ParseVerifier(b.Login.Verifier)
		if err != nil || !stored.Matches(ctx, password) {
			if err := setPassword(&b.Login, password, 0); err != nil {
				return err
			}
		}
		return r.host.Propose(ctx, fsm.PutBackend{Backend: b})
	})
}

// Expected returns the namespace, ports, TLS mode and login with which the frontends use a backend, if they all agree. host is
// where one of them connects to, and adopted has their distinct Settings.Adopted.
func (r *Registry) Expected(ctx context.Context, name mbox.Server) (want cyrusconf.Server, host string, adopted []map[string]string, err error) {
	views, _ := r.describeAll(ctx, name)
	views = slices.DeleteFunc(views, func(d description) bool { return !d.Frontend })
	if len(views) == 0 {
		return want, "", nil, outcome.Refuse("no frontend responds, and a backend takes its namespace and ports from them: start a frontend first")
	}

	want = views[0].expected()
	for _, other := range views[1:] {
		if !reflect.DeepEqual(want, other.expected()) {
			return want, "", nil, outcome.Refuse("the frontends %s and %s differ in [namespace], or in the ports, TLS mode or login for %s: correct their configuration",
				views[0].Node, other.Node, name)
		}
	}
	want.Name = string(name)

	for _, d := range views {
		if !slices.ContainsFunc(adopted, func(seen map[string]string) bool { return maps.Equal(seen, d.Adopted) }) {
			adopted = append(adopted, d.Adopted)
		}
	}
	return want, views[0].value("host"), adopted, nil
}

func (d description) expected() cyrusconf.Server {
	return cyrusconf.Server{Proxy: cyrusconf.Login{Name: d.Authname}, Namespace: &d.Namespace, TLS: cyrusconf.TLS{Mode: d.value("tls")},
		Listen: cyrusconf.Listen{IMAP: d.value("imap"), POP3: d.value("pop3"), Sieve: d.value("sieve"), LMTP: d.value("lmtp")}}
}
