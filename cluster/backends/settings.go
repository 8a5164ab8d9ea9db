package backends

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// Settings say how a frontend connects to backends, according to its configuration file.
type Settings struct {
	Default backend.Settings // for a backend without an entry
	Servers map[mbox.Server]backend.Settings
	// Own lists the keys that each entry of Servers sets itself. They take precedence over the registry, which takes
	// precedence over Default. The keys are those of admin.BackendSetting.
	Own map[mbox.Server][]string

	Namespace mbox.Namespace
	Adopted   map[string]string // see config.Adopted
	// Services are those that the frontend serves, and therefore probes.
	Services []backend.Service
	// ProbeLMTP tests delivery to a backend without sending mail. It may be nil.
	ProbeLMTP func(context.Context, mbox.Server) error
}

// Where a setting comes from.
const (
	fromFile     = "file"
	fromRegistry = "registry"
	fromDefault  = "default"
)

var services = []backend.Service{backend.IMAP, backend.LMTP, backend.POP3, backend.Sieve, backend.NNTP, backend.HTTP}

var tlsPolicies = map[string]backend.TLSPolicy{"starttls": backend.StartTLS, "implicit": backend.Implicit, "none": backend.NoTLS}

func portOf(p *fsm.BackendPorts, svc backend.Service) *uint32 {
	return [...]*uint32{backend.IMAP: &p.IMAP, backend.LMTP: &p.LMTP, backend.POP3: &p.POP3, backend.Sieve: &p.Sieve, backend.NNTP: &p.NNTP,
		backend.HTTP: &p.HTTP}[svc]
}

// lookup returns a backend's effective settings. It reads the replica for each connection, so a frontend never sees a
// location before it knows how to reach it.
func (r *Registry) lookup(name mbox.Server) backend.Settings {
	v := r.host.State()
	set := r.local.Load().Resolve(v, name)
	if r.unknown(v, name) {
		set.Unknown, set.Drain = true, true
	}
	return set
}

// Resolve returns a backend's effective settings: those of s, completed by the registry.
func (s *Settings) Resolve(v *fsm.View, name mbox.Server) backend.Settings {
	return merge(s, v, name, func(string, string) {}).For(v.CurrentName(name))
}

// merge combines the file and the registry, and reports the source of each key.
func merge(local *Settings, v *fsm.View, name mbox.Server, source func(key, from string)) backend.Settings {
	name = v.CurrentName(name)
	b, _ := v.Backend(name)
	set, own := local.entry(name, b.FormerNames)
	take := func(key string, registered bool) bool {
		from := fromDefault
		if slices.Contains(own, key) {
			from = fromFile
		} else if registered {
			from = fromRegistry
		}
		source(key, from)
		return from == fromRegistry
	}
	if take("host", b.Host != "") {
		set.Host = b.Host
	}
	if b.Ports != (fsm.BackendPorts{}) {
		ports := make(map[backend.Service]int)
		maps.Copy(ports, set.Ports)
		set.Ports = ports
	}
	for _, svc := range services {
		if port := *portOf(&b.Ports, svc); take(svc.String(), port != 0) {
			set.Ports[svc] = int(port)
		}
	}
	if take("tls", b.TLS != "") {
		set.TLS = tlsPolicies[b.TLS]
	}
	if take("trust", len(b.Certificates) > 0) {
		set.Trusted = b.Certificates
	}
	if take("weight", b.Weight != 0) {
		set.Weight = int(b.Weight)
	}
	if take("drain", b.Drain) {
		set.Drain = true
	}
	set.Weight, set.Drain, set.Revision = cmp.Or(set.Weight, 1), set.Drain || b.Pending || v.Standby(name), b.Index
	set.Fenced = v.Fenced(name)
	return set
}

// entry returns the file's settings for a backend. A renamed one keeps the entry of its latest name that has one.
func (s *Settings) entry(name mbox.Server, former []mbox.Server) (set backend.Settings, own []string) {
	if set, ok := s.Servers[name]; ok {
		return set, s.Own[name]
	}
	for _, name := range slices.Backward(former) {
		if set, ok := s.Servers[name]; ok {
			return set, s.Own[name]
		}
	}
	set = s.Default
	set.Host = ""
	return set, nil
}
