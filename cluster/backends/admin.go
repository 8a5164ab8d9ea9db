package backends

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// AdminSettings is what this node's configuration says about the administrator's login at the backends.
type AdminSettings struct {
	Authname  string // move.authname; empty unless this node is a coordinator
	Namespace mbox.Namespace
	// Named are the backends that the configuration names.
	Named []mbox.Server
	// Resolve returns how a backend is reached, with the administrator's name and password.
	Resolve func(*fsm.View, mbox.Server) (backend.Settings, error)
}

// SetAdmin replaces the administrator's login. Call it while the node is being opened, and on each reload.
func (r *Registry) SetAdmin(s AdminSettings) {
	r.admin.Store(&s)
	r.Health.Reloaded()
}

// Reach says which fenced backends an Admin connects to.
type Reach uint8

// The levels of Reach. Each includes the ones before it.
const (
	ReachInService Reach = iota // none
	ReachReturned               // those that have returned, whose copies may be read and discarded
	ReachFenced                 // all
)

// ErrNotNamed means that only the map names a backend. Any frontend can put a host name there, and must not get the
// administrator's password that way.
var ErrNotNamed = errors.New("it is neither registered nor in this coordinator's configuration")

// MisnamedError means that a backend's address leads to a server with another name. Two names for one machine would
// have its mailboxes deleted as copies of themselves.
type MisnamedError struct{ Want, Got mbox.Server }

func (e *MisnamedError) Error() string {
	return fmt.Sprintf("the server at the address of %s has the servername %s", e.Want, e.Got)
}

// Admin logs in to backends as their administrator. It has the rules for that, which no feature repeats. It follows reloads.
type Admin struct {
	r     *Registry
	reach Reach
	ns    *mbox.Namespace // nil for this node's

	verified bool
}

// Admin returns the administrator's login.
func (r *Registry) Admin(reach Reach) Admin { return Admin{r: r, reach: reach} }

// In returns an Admin that writes mailbox names in another node's namespace.
func (a Admin) In(ns mbox.Namespace) Admin {
	a.ns = &ns
	return a
}

// Verified returns an Admin that refuses a restored backend, whose old rights and UIDs would reach the map or another backend.
func (a Admin) Verified() Admin {
	a.verified = true
	return a
}

// Authname is the administrator's name, or "" if this node has none.
func (a Admin) Authname() string { return a.r.admin.Load().Authname }

// Namespace is how the backends write mailbox names.
func (a Admin) Namespace() mbox.Namespace {
	if a.ns != nil {
		return *a.ns
	}
	return a.r.admin.Load().Namespace
}

// Named returns the backends that an operator has registered or configured, by their current names, sorted.
func (a Admin) Named() []mbox.Server {
	v, names := a.r.host.State(), a.r.Names(Registered)
	for _, name := range a.r.admin.Load().Named {
		names = append(names, v.CurrentName(name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Settings returns how a backend is reached as its administrator. Only a diagnosis of failed logins needs them.
func (a Admin) Settings(server mbox.Server) (backend.Settings, error) {
	v, s := a.r.host.State(), a.r.admin.Load()
	current := v.CurrentName(server)
	switch {
	case !slices.Contains(a.Named(), current):
		return backend.Settings{}, fmt.Errorf("%s: %w; %s", server, ErrNotNamed, admin.UnknownServerAdvice(string(server)))
	case s.Authname == "":
		return backend.Settings{}, cyrusadmin.ErrNoIdentity
	}
	settings, err := s.Resolve(v, server)
	settings.Fenced = a.reach == ReachInService && v.Fenced(current) || a.reach == ReachReturned && v.LockedOut(current)
	return settings, err
}

// Dial logs in. Besides the errors of cyrusadmin.Dialer it returns ErrNotNamed, backend.ErrFenced and *MisnamedError.
// The caller must Close the client.
func (a Admin) Dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	settings, err := a.Settings(server)
	if err != nil {
		return nil, err
	}
	c, err := cyrusadmin.Dialer{Authname: settings.Authname, Namespace: a.Namespace(),
		Settings: func(mbox.Server) (backend.Settings, error) { return settings, nil }}.Dial(ctx, server)
	if err != nil {
		return nil, err
	}
	v := a.r.host.State()
	if got := c.Servername(); got != "" && v.CurrentName(got) != v.CurrentName(server) { // a renamed backend may not know yet
		c.Close()
		return nil, &MisnamedError{server, got}
	}
	if a.verified && a.r.CheckRestored != nil {
		if err := a.r.CheckRestored(ctx, server); err != nil {
			c.Close()
			return nil, fmt.Errorf("%s: %w", server, err)
		}
	}
	return c, nil
}
