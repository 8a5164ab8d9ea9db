package auth

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"murder/internal/textfile"
)

// GroupFile says which groups users are in, which ACLs may name as group:NAME. Its form is that of
// /etc/group, "name:password:number:user,user", of which the password is ignored. It is read
// again when it changes.
//
// Cyrus: auth_mech: unix.
type GroupFile struct {
	watched
	members atomic.Pointer[map[string][]string] // groups by user
	names   atomic.Pointer[map[string]string]   // group by number
	primary *primaryGroups                      // nil without a passwd file
}

// OpenGroups reads a group file; canonical says who a name in it means, as in OpenFile. What is wrong with single
// lines goes to the log, which names them. A nil logger discards.
func OpenGroups(path string, canonical func(string) (string, error), logger *slog.Logger) (*GroupFile, error) {
	g := &GroupFile{watched: watched{path: path, what: "groups", log: cmp.Or(logger, slog.New(slog.DiscardHandler))}}
	g.load = func(text []byte, _ os.FileInfo) error {
		members, complaints := ReadGroups(text, path, canonical)
		g.complain(complaints)
		g.members.Store(&members)
		g.names.Store(groupNames(text))
		return nil
	}
	if err := g.Reload(); err != nil {
		return nil, err
	}
	return g, nil
}

// ReadGroups reads a group file into the groups of each user. The complaints look like "name:line: why".
func ReadGroups(text []byte, name string, canonical func(string) (string, error)) (members map[string][]string, complaints []error) {
	check := textfile.Check
	if isSystemGroups(name) { // Cyrus compares its bytes, too
		check = func(...string) error { return nil }
	}

	members = make(map[string][]string)
	for n, line := range textfile.Lines(text) {
		fields := strings.Split(line, ":")
		group := strings.TrimSpace(fields[0])
		if err := check(group); err != nil {
			complaints = append(complaints, fmt.Errorf("%s:%d: %w", name, n, err))
			continue
		}
		if len(fields) != 4 || group == "" {
			complaints = append(complaints, fmt.Errorf("%s:%d: want name:password:number:user,user", name, n))
			continue
		}
		for user := range strings.SplitSeq(fields[3], ",") {
			if user = strings.TrimSpace(user); user == "" {
				continue
			}
			if err := check(user); err != nil {
				complaints = append(complaints, fmt.Errorf("%s:%d: user %q: %w", name, n, user, err))
				continue
			}
			if canonical != nil {
				id, err := canonical(user)
				if err != nil {
					complaints = append(complaints, fmt.Errorf("%s:%d: user %s could never log in: %w", name, n, user, err))
					continue
				}
				user = id
			}
			if !slices.Contains(members[user], group) {
				members[user] = append(members[user], group)
			}
		}
	}
	return members, complaints
}

// of returns the groups of a user.
func (g *GroupFile) of(user string) []string {
	g.look()
	groups := (*g.members.Load())[user]
	if g.primary == nil {
		return groups
	}
	if name, ok := (*g.names.Load())[g.primary.of(user)]; ok && !slices.Contains(groups, name) {
		return append(slices.Clip(groups), name)
	}
	return groups
}

// Groups returns the groups that a user is in now, "" for an account that no source knows: for sessions
// that last longer than a membership.
func (m *Mechanisms) Groups(ctx context.Context, user string, c Conn) ([]string, error) {
	account, err := m.lookup(ctx, user, c)
	return account.Groups, err
}

// flagged adds what the configuration knows of an account.
func (m *Mechanisms) flagged(a Account) Account {
	if m.cfg.Groups != nil {
		a.Groups = slices.Concat(a.Groups, m.cfg.Groups.of(a.Name))
	}
	a.Admin = a.Admin || a.StandsIn(m.rights.Load().Admins)
	a.Proxy = a.Proxy || a.StandsIn(m.rights.Load().Proxies)
	return a
}

// StandsIn reports whether a list of the configuration names an account, or one of its groups as group:NAME.
//
// Cyrus: global_authisa.
func (a Account) StandsIn(list []string) bool {
	return slices.ContainsFunc(list, func(name string) bool {
		group, isGroup := strings.CutPrefix(name, "group:")
		return name == a.Name || isGroup && a.inGroup(group)
	})
}

func (a Account) inGroup(group string) bool {
	return slices.Contains(a.Groups[a.DirectoryGroups:], group) || slices.Contains(a.GroupAliases, group)
}
