//go:build cyrus

package migration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/mupdateline"
)

// A backend of Cyrus 2.5 pushes its list twice in each phase. Its order of names is that of their octets, which ours is told.
// None can be installed beside the others, so this is what it says, about the mailboxes of a real one.
func TestOldBackendPushes(t *testing.T) {
	whole(t)
	const login = "octets"
	s := prepare(t, Options{Frontends: -1, Flags: []string{
		"--mupdate-backend", login + ":labpass=be1.rig.test", "--set", "mupdate.identities." + login + ".order=octet"}})
	s.follow()
	s.lead(true) // before anybody writes: the migration ends only when a day has passed without a direct write
	be1 := s.Node("be1")
	s.create(be1, "user.sorted", "user.sorted.a", "user.sorted.a.b", "user.sorted.a-b", "user.sorted.a b", "user.sorted.a+b", "user.sorted.a0")
	for _, phase := range []string{admin.PhaseFollow, admin.PhaseLead, admin.PhaseFinal} {
		switch phase {
		case admin.PhaseLead:
			s.migrate("takeover")
		case admin.PhaseFinal:
			s.migrate("finalize")
		}
		s.Load = s.Begin(s.ours())
		s.goOn()
		if phase == admin.PhaseFinal {
			s.judgeAlone()
		} else {
			s.judge()
		}
		own := s.live(be1)
		for range 2 {
			changes, err := pushByOctets(s.Cluster.Addr("c2", "mupdate"), login, s.Password(), be1.Server, own)
			if err != nil || len(changes) > 0 {
				t.Errorf("in %s a push ends with %v, and changes %q", phase, err, changes)
			}
		}
		// With a list in another order it sends more than it need, and removes nothing.
		changes, err := pushByOctets(s.Cluster.Addr("c2", "mupdate"), s.Admin(), s.Password(), be1.Server, own)
		if err != nil || len(changes) == 0 || slices.ContainsFunc(changes, func(c string) bool { return strings.HasPrefix(c, "Remove") }) {
			t.Errorf("in %s a push against another order ends with %v, and changes %q", phase, err, changes)
		}
		s.push(s.Backends()...)
		if again := s.live(be1); !slices.Equal(again, own) {
			t.Errorf("in %s a push has changed the mailboxes:\n%q\n%q", phase, own, again)
		}
	}
}

// live are the mailboxes of a backend. Cyrus: the list keeps names that are gone, and shows administrators none of them.
func (s *story) live(n *cyrus.Node) (names []string) {
	s.t.Helper()
	c, err := n.IMAP(s.Admin())
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()
	for _, pattern := range []string{"*", "DELETED.*"} {
		reply, err := c.OK(`LIST "" %q`, pattern)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, line := range reply.Lines {
			if _, name, ok := strings.Cut(line, `) "." `); ok && !slices.Contains(names, strings.Trim(name, `"`)) {
				names = append(names, strings.Trim(name, `"`))
			}
		}
	}
	return names
}

// errNotUs is with what Cyrus gives up (2.5, ctl_mboxlist.c, dump_cb), in its own words.
var errNotUs = errors.New("mupdate said not us before it said us")

// pushByOctets is the dialogue of `ctl_mboxlist -m` (Cyrus 2.5). It walks the server's list beside its own, in its own
// order, and looks up what the server's next name is not. What it would change is returned, not done.
func pushByOctets(addr, user, password, server string, own []string) (changes []string, err error) {
	c, err := mupdateline.Login(addr, user, password)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	own = slices.Sorted(slices.Values(own))
	rows, err := c.Do("LIST", server+"!")
	if err != nil {
		return nil, err
	}
	if len(own) == 0 || len(rows) == 0 {
		return nil, fmt.Errorf("%d mailboxes here, %d there", len(own), len(rows))
	}
	rows = slices.DeleteFunc(rows, func(r mupdateline.Row) bool { // mupdate_list_cb: what is not here is forgotten there
		gone := !slices.Contains(own, r.Name)
		if gone {
			changes = append(changes, "Remove from MUPDATE: "+r.Name)
		}
		return gone
	})
	for _, name := range own {
		if len(rows) > 0 && rows[0].Name == name {
			rows = rows[1:]
			continue
		}
		switch row, err := c.Find(name); {
		case errors.As(err, new(*mupdateline.RefusedError)), err == nil && row.Kind == "":
			changes = append(changes, "Force Activate: "+name)
		case err != nil:
			return changes, err
		case strings.HasPrefix(row.Location, server+"!"):
			return changes, fmt.Errorf("%w: %s", errNotUs, name)
		default:
			changes = append(changes, "Remove Local Mailbox: "+name)
		}
	}
	return changes, nil
}
