//go:build cyrus

package migration

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/mupdateline"
)

// The leader dies in two creations, which their backend then gives up: one after RESERVE, and one after ACTIVATE.
func TestDoctorNamesInterruptedCreations(t *testing.T) {
	s := prepare(t, Options{Frontends: -1, Flags: []string{"--set", "reconcile.every=1h"}})
	s.follow()
	s.lead(true)

	s.interruptCreations()
	s.followAdvice("user.activated", "user.reserved")

	s.check()
	s.migrate(admin.MigrateTakeover)
	s.interruptCreations()
	s.followAdvice("user.activated")
}

func (s *story) interruptCreations() {
	s.t.Helper()
	c, err := mupdateline.Login(s.Cluster.Addr(s.leader(), "mupdate"), s.Admin(), s.Password())
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()

	location := s.Node("be1").Server + "!default"
	for _, command := range [][]string{
		{"RESERVE", "user.reserved", location},
		{"RESERVE", "user.activated", location},
		{"ACTIVATE", "user.activated", location, "activated\tlrs\t"},
	} {
		if _, err := c.Do(command[0], command[1:]...); err != nil {
			s.t.Fatal(err)
		}
	}
	s.killLeader()
}

// followAdvice waits until doctor names exactly these mailboxes, and runs the commands that it prints.
func (s *story) followAdvice(names ...string) {
	s.t.Helper()
	for _, f := range s.awaitMailboxFindings(names) {
		_, command, _ := strings.Cut(f.Next, "murderctl ")
		if out, err := s.Cluster.Murderctl(s.t.Context(), "c1", append(strings.Fields(command), "--yes")...); err != nil {
			s.t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	s.awaitMailboxFindings(nil)
}

func (s *story) awaitMailboxFindings(want []string) []admin.Finding {
	s.t.Helper()
	client, err := s.Cluster.Admin("c1")
	if err != nil {
		s.t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()

	for tick := time.Tick(time.Second); ; {
		all, err := admin.ListFindings.Do(ctx, client)
		var found []admin.Finding
		var names []string
		for _, f := range all {
			if strings.Contains(f.Next, "murderctl mailbox ") {
				found, names = append(found, f), append(names, f.Subject)
			}
		}
		slices.Sort(names)
		if err == nil && slices.Equal(names, want) {
			return found
		}

		select {
		case <-tick:
		case <-ctx.Done():
			s.t.Fatalf("doctor names %v, want %v: %+v (%v)", names, want, all, err)
		}
	}
}
