// Package names resolves the names of backends and mailboxes as people type them. It never chooses between two
// readings, and every mailbox and backend has a spelling with only one.
package names

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// Same returns the known backend that a typed name spells. Locations are case-sensitive, but host names are not, and
// may end in a dot.
func Same(known []mbox.Server, typed string) (mbox.Server, bool) {
	typed = strings.TrimSpace(typed)
	if slices.Contains(known, mbox.Server(typed)) {
		return mbox.Server(typed), true
	}
	return only(known, func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, "."), strings.TrimSuffix(typed, "."))
	})
}

// Backend is Same, and also accepts the first labels of a host name. It does not follow a former name.
func Backend(v *fsm.View, known []mbox.Server, typed string) (mbox.Server, bool) {
	if name, ok := Same(known, typed); ok {
		return name, true
	}
	typed = strings.TrimSpace(typed)
	if typed == "" || v.CurrentName(mbox.Server(typed)) != mbox.Server(typed) {
		return "", false
	}
	return only(known, func(name string) bool { return strings.HasPrefix(strings.ToLower(name), strings.ToLower(typed)+".") })
}

func only(known []mbox.Server, matches func(string) bool) (found mbox.Server, ok bool) {
	for _, name := range known {
		if name != found && matches(string(name)) {
			if ok {
				return "", false
			}
			found, ok = name, true
		}
	}
	return found, ok
}

// Spellings returns the internal names that a typed mailbox name may mean, the most literal first. It may be in UTF-8,
// have "/" as its separator, and have its domain at the end as in cyradm.
//
// With users, it may also be a user's name, or have it in any case. Without, a name that can be an internal one means
// only that: a backend may have a stray mailbox of that name, which must not be taken for a similar one in the map.
func Spellings(ns mbox.Namespace, typed string, users bool) []mbox.Name {
	list := []mbox.Name{mbox.Name(typed)}
	if _, err := mbox.DecodeUTF7(typed); err == nil && !users && !strings.Contains(typed, "/") && (!ns.Virtual || !strings.Contains(typed, "@")) {
		return list
	}
	add := func(name mbox.Name) {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	for _, text := range []string{typed, norm.NFC.String(typed), norm.NFD.String(typed)} { // macOS clients decompose
		encoded, err := mbox.EncodeUTF7(text)
		if err != nil {
			continue
		}
		for _, text := range []string{text, encoded} {
			domain, local := mbox.Name(text).Split()
			forms := []struct{ domain, local string }{{domain, string(local)}}
			if at := strings.LastIndexByte(text, '@'); at > 0 && domain == "" && ns.Virtual {
				forms = append(forms, struct{ domain, local string }{text[at+1:], text[:at]})
			}
			for _, form := range forms {
				for _, local := range []string{form.local, fromPath(form.local)} {
					add(qualify(ns, form.domain, local))
					add(qualify(ns, form.domain, lowerUser(local)))
				}
			}
		}
	}
	if inbox := inboxOf(ns, typed); users && inbox != "" {
		add(inbox)
	}
	return list
}

func qualify(ns mbox.Namespace, domain, local string) mbox.Name {
	if domain == "" || strings.EqualFold(domain, ns.DefaultDomain) {
		return mbox.Name(local)
	}
	return mbox.Name(strings.ToLower(domain) + "!" + local)
}

func lowerUser(local string) string {
	parts := strings.SplitN(local, ".", 3)
	if len(parts) > 1 && strings.EqualFold(parts[0], "user") {
		parts[0], parts[1] = "user", strings.ToLower(parts[1])
	}
	return strings.Join(parts, ".")
}

// record returns the name of a record that the map has or remembers. Commands for records are printed and scripted with
// internal names, so such a name is returned even if the error says that it is also a user's.
func record(v *fsm.View, ns mbox.Namespace, typed string, users bool) (mbox.Name, error) {
	found := readings(ns, typed, users, func(name mbox.Name) bool {
		_, known := v.Get(name)
		_, deleted := v.Tombstone(name)
		v.History(name, func(fsm.Event) bool { known = true; return false })
		return known || deleted || len(Deleted(v, ns, name)) > 0
	})

	switch {
	case len(found) == 0:
		return "", nil
	case len(found) == 1:
		return found[0], nil
	case string(found[0]) == typed:
		return found[0], Ambiguous(ns, typed, found...)
	}
	return "", Ambiguous(ns, typed, found...)
}

// Config is what the route needs of its node.
type Config struct {
	State     func() *fsm.View
	Namespace func() mbox.Namespace
	Backends  func() []mbox.Server
}

// Routes is the package's part of the admin API.
func Routes(cfg Config) []admin.Route {
	return []admin.Route{admin.ResolveNames.Handle(func(_ context.Context, typed admin.TypedNames) (out admin.TypedNames, _ error) {
		v, known := cfg.State(), cfg.Backends()
		if slices.ContainsFunc(typed.Backends, func(name string) bool { return !slices.Contains(known, mbox.Server(name)) }) {
			for c := range v.Conflicts { // a claimant need not hold anything
				if !slices.Contains(known, c.Claimant) {
					known = append(known, c.Claimant)
				}
			}
		}
		for _, text := range typed.Backends {
			name, _ := Backend(v, known, text)
			out.Backends = append(out.Backends, string(name))
		}
		out.Ambiguous = make(map[string]string)
		for _, text := range typed.Mailboxes {
			name, err := record(v, cfg.Namespace(), text[:min(len(text), mbox.MaxNameLen+1)], typed.Users)
			out.Mailboxes = append(out.Mailboxes, string(name))
			if err != nil {
				out.Ambiguous[text] = err.Error()
			}
		}
		return out, nil
	})}
}
