//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The backend keeps running. It loses one partition and then the other, while its replica cannot store mail at first.
func TestAutomaticFailoverOfLostSpool(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee"}})
	program := fmt.Sprintf("#!/bin/sh\ncd %s; echo \"$1\" >>fenced; while test -e fenced; do sleep 0.1; done\n", s.dir)
	noError(t, os.WriteFile(filepath.Join(s.dir, "fence"), []byte(program), 0o700))
	s.as(t, s.be1, "cyrus", "CREATE user.kim default", "CREATE user.kim.Work", "CREATE user.lee second")
	s.awaitDelivery(t, "kim", "before")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")

	unmount := func(partition string) {
		dir := filepath.Join(s.be1.Dir(), partition)
		noError(t, os.Rename(dir, dir+".away"))
		noError(t, os.Mkdir(dir, 0o555))
	}
	unmount("spool")
	if reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", "deferred"); err != nil || reply.Code != 451 {
		t.Fatalf("got %v, %v; want 451", reply, err)
	}
	s.awaitDoctor(t, "opens no sampled mailbox")
	time.Sleep(8 * time.Second) // the wait and two tests, in which nothing may happen
	s.awaitDelivery(t, "lee", "other partition")
	s.wantUntouched(t)

	staging := filepath.Join(s.be2.Dir(), "spool", "sync.")
	noError(t, os.RemoveAll(staging))
	noError(t, os.Mkdir(staging, 0o555))
	unmount("spool2")
	s.awaitDoctor(t, s.be2.Server+" is failing")
	s.wantUntouched(t)

	noError(t, os.Remove(staging))
	fenced := filepath.Join(s.dir, "fenced")
	pairAwait(t, "the fence program runs", func() error {
		_, err := os.Stat(fenced)
		return err
	})
	s.be1.Kill()
	noError(t, os.Remove(fenced))
	s.awaitDelivery(t, "kim", "after")
}

// Deliveries get the same reply as from a lost spool.
func TestCorruptMailboxesAreNoSpoolFault(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee", "max"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim default", "CREATE user.lee default", "CREATE user.max default")
	s.awaitDelivery(t, "max", "before")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "1s")

	for _, user := range []string{"kim", "lee"} {
		dir, err := s.be1.Exec("mbpath", "user."+user)
		noError(t, err)
		noError(t, os.Remove(filepath.Join(strings.TrimSpace(dir), "cyrus.index")))
		if reply, err := pairDeliver(s.Addr("f1", "lmtp"), user, "deferred"); err != nil || reply.Code != 451 {
			t.Fatalf("got %v, %v; want 451", reply, err)
		}
	}

	checked, _ := s.Murderctl(t.Context(), s.at, "backend", "check", s.be1.Server) // its other tests may fail
	findings, _ := s.Murderctl(t.Context(), s.at, "doctor")
	if !strings.Contains(string(checked), "mail can be stored") || strings.Contains(string(findings), "is failing") {
		t.Errorf("the spool is blamed:\n%s%s", checked, findings)
	}
	s.wantUntouched(t)
}
