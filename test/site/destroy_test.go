package site

import (
	"fmt"
	"path/filepath"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/fsm"
	"murder/test/kit/manual"
)

// destroyBackend types the commands of docs/guides/containers.md.
func (s *site) destroyBackend() {
	page, err := manual.Read("../../docs/guides/containers.md")
	s.check("", err)
	typeBlock := func(want string) {
		block := s.check(page.Take("Destroy a backend, and find every message"))
		block = strings.ReplaceAll(block, "deploy/compose/site", admin.ShellWord(filepath.Join(s.dir, "site")))
		out := s.check(s.command("bash", "-ec", block))
		s.t.Log(out)
		if !strings.Contains(out, want) {
			s.t.Fatalf("the output lacks %q", want)
		}
	}

	s.awaitProtected()
	typeBlock("protected")
	typeBlock("300 sent, 0 missing")
	s.livesOn("jane", "be1r")
	typeBlock("300 sent, 0 missing")
	s.livesOn("jane", "be1")
	s.awaitProtected()

	s.docker("exec", s.container("mta"), "sh", "-c", "echo never-sent >>/var/tmp/sent-jane")
	if out, err := s.try("find", "jane"); err == nil || !strings.Contains(out, "301 sent, 1 missing") {
		s.t.Errorf("site find overlooks a missing message: %q, %v", out, err)
	}
}

func (s *site) awaitProtected() {
	s.t.Helper()
	s.await(func() error {
		list, err := ctlJSON[[]pairstatus.Status](s, "backend", "replica", "list")
		for _, pair := range list {
			if pair.Backend == "be1" && pair.Sync == fsm.SyncPrefer && pair.Protected {
				return nil
			}
		}
		return fmt.Errorf("be1 is not protected: %+v: %w", list, err)
	})
}
