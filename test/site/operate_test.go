package site

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// exposeSocket mounts the directory of c1's admin socket, because "cluster upgrade --exec" needs a shell.
func (s *site) exposeSocket() {
	s.check("", os.Mkdir(filepath.Join(s.dir, "run"), 0o755))
	s.check("", os.Chown(filepath.Join(s.dir, "run"), 10001, 10001)) // needs root
	s.edit("compose.yaml", "hostname: c1\n    volumes: [", "hostname: c1\n    tmpfs: [/tmp]\n    volumes: [\"./run:/run/murder\", ")
}

func (s *site) edit(name string, oldNew ...string) {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.dir, name))
	changed := strings.NewReplacer(oldNew...).Replace(s.check(string(text), err))
	if changed == string(text) {
		s.t.Fatalf("%s has none of %q", name, oldNew)
	}
	s.write(name, changed)
}

// underLoad runs a step while clients send mail, read it and create folders. No operation may fail, and no message or
// folder may be lost. If frontends restart, an IMAP client may reconnect to the other one.
func (s *site) underLoad(name string, frontendsRestart bool, do func()) {
	s.t.Helper()
	id := fmt.Sprint("load", time.Now().UnixNano())
	smtp := s.address("mta", "25")
	var stop atomic.Bool
	var clients sync.WaitGroup
	var sent, created, reconnects int
	loop := func(count *int, operation func(n int) error) {
		clients.Go(func() {
			for ; !stop.Load(); time.Sleep(500 * time.Millisecond) {
				if err := operation(*count); err != nil {
					s.t.Errorf("%s: refused after %d operations: %v", name, *count, err)
					return
				}
				*count++
			}
		})
	}
	loop(&sent, func(n int) error { return send(smtp, fmt.Sprintf("%s-%d", id, n), "", "jane") })
	frontend, addr := 0, s.address("f1", "993")
	loop(&created, func(n int) error {
		for tries := 0; ; tries++ {
			err := s.imap(addr, "ben", func(c *imapline.Conn) error {
				if r, err := c.OK("CREATE INBOX.%s-%d", id, n); err != nil && (tries == 0 || !strings.Contains(r.Text, "already exists")) {
					return err
				}
				_, err := c.OK("SELECT INBOX")
				return err
			})
			if _, refused := errors.AsType[*imapline.RefusedError](err); err == nil || refused || !frontendsRestart || tries == 2 {
				return err
			}
			reconnects, frontend = reconnects+1, 1-frontend
			if addr, err = s.try("compose", "port", fmt.Sprint("f", frontend+1), "993"); err != nil {
				addr = ""
			}
		}
	})
	func() {
		defer clients.Wait()
		defer stop.Store(true)
		s.step(name, do)
	}()
	addr = s.address("f2", "993")
	s.await(func() error {
		return s.imap(addr, "jane", func(c *imapline.Conn) error {
			_, _ = c.Do("EXAMINE INBOX")
			r, err := c.OK("SEARCH SUBJECT %s", id)
			if n := len(strings.Fields(strings.Join(r.Lines, " "))) - 2; err == nil && n != sent {
				return fmt.Errorf("%d messages were sent, and the inbox has %d", sent, n)
			}
			return err
		})
	})
	s.check("", s.imap(addr, "ben", func(c *imapline.Conn) error {
		folders, err := c.List("INBOX." + id + "*")
		if err == nil && len(folders) != created {
			return fmt.Errorf("%d of %d folders exist", len(folders), created)
		}
		return err
	}))
	s.t.Logf("         %d messages, %d folders, %d reconnections", sent, created, reconnects)
}

func (s *site) replace(node string) {
	s.must("compose", "up", "-d", "--no-deps", "--force-recreate", node)
	s.awaitCtl(node, "wait", "--for", "ready,voter")
}

// What docs/guides/containers.md describes for a running site.
func TestOperations(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	s.exposeSocket()
	s.up()
	coordinators := []string{"c1", "c2", "c3"}
	s.underLoad("replace every coordinator's container", false, func() {
		for _, node := range coordinators {
			s.replace(node)
			s.awaitVoters(3)
		}
	})
	s.upgradeAndBack()
	s.underLoad("a coordinator with an empty volume votes again", false, func() {
		s.must("compose", "rm", "--stop", "--force", "c3")
		s.docker("volume", "rm", s.project+"_c3")
		s.step("from its start to its vote", func() { s.replace("c3") })
		status, err := ctlJSON[admin.Status](s, "c3", "cluster", "status")
		if node, _ := status.Member("c3"); err != nil || node.Suffrage != "voter" {
			s.t.Errorf("c3 is ready as a voter, but: %+v, %v", node, err)
		}
		s.awaitVoters(3)
	})
	s.underLoad("five coordinators, and three again", false, func() {
		three := []string{"voters = 3", "expect = 3", `"c3:7401"]`}
		five := []string{"voters = 5", "expect = 5", `"c3:7401", "c4:7401", "c5:7401"]`}
		resize := func(from, to []string) {
			s.edit("coordinator.toml", from[0], to[0], from[1], to[1], from[2], to[2])
			for _, node := range coordinators {
				s.replace(node)
			}
		}
		for _, node := range []string{"c4", "c5"} {
			s.edit("compose.yaml", "\nservices:\n", fmt.Sprintf(`
services:
  %[1]s:
    <<: *coordinator
    hostname: %[1]s
    volumes: ["%[1]s:/var/lib/murder", "etc-coordinator:/etc/murder:ro", "./coordinator.toml:/etc/murder/murderd.toml:ro"]
`, node), "\nvolumes:\n", "\nvolumes:\n  "+node+":\n")
		}
		resize(three, five)
		s.must("compose", "up", "-d", "--no-deps", "c4", "c5")
		s.awaitVoters(5)
		for _, node := range []string{"c5", "c4"} {
			s.awaitCtl(node, "node", "leave", "--yes")
			s.must("compose", "rm", "--stop", "--force", node)
		}
		resize(five, three)
		s.awaitVoters(3)
		s.awaitCtl("doctor")
	})
	s.must("compose", "stop", "c1", "c2", "c3", "be2")
	s.must("compose", "start", "be2")
	s.await(func() error {
		_, err := s.command("docker", "exec", s.container("be2"), "bash", "-c", "read -t 5 </dev/tcp/127.0.0.1/143")
		return err
	})
	s.step("a backend that started before the coordinators serves mail", func() {
		s.must("compose", "start", "c1", "c2", "c3")
		s.roundTrip("cold")
	})
	s.awaitVoters(3)
}

func (s *site) upgradeAndBack() {
	const version = "v99.0.0"
	before, err := ctlJSON[admin.Status](s, "cluster", "status")
	s.check("", err)
	programs, next := harness.Build(s.t, version), s.project+":"+version
	build := s.t.TempDir()
	for _, program := range []string{"murderd", "murderctl"} {
		s.check(s.command("install", "-m", "755", filepath.Join(programs, program), build))
	}
	s.check("", os.WriteFile(filepath.Join(build, "Dockerfile"), []byte("FROM "+s.image+"\nCOPY murderd murderctl /usr/bin/\n"), 0o644))
	s.docker("build", "-q", "-t", next, build)
	s.t.Cleanup(func() { _, _ = s.command("docker", "rmi", "-f", next) })
	for _, to := range []struct{ image, version string }{{next, version}, {s.image, before.Nodes[0].Version}} {
		s.image = to.image
		for _, agent := range []string{"be1-agent", "be1r-agent", "be2-agent"} { // without systemd, this interrupts folder changes
			s.must("compose", "up", "-d", "--no-deps", agent)
			s.awaitCtl(agent, "wait", "--for", "ready")
		}
		s.underLoad("cluster upgrade to "+to.version, true, func() {
			s.check(s.command(filepath.Join(programs, "murderctl"), "--addr", filepath.Join(s.dir, "run/admin.sock"), "cluster", "upgrade",
				"--to", to.version, "--stable", "3s", "--exec", admin.ShellWord(filepath.Join(s.dir, "site"))+" compose up -d --no-deps {node}"))
			after, err := ctlJSON[admin.Status](s, "cluster", "status")
			for _, node := range after.Nodes {
				if node.Version != to.version {
					s.t.Errorf("%s runs %s", node.ID, node.Version)
				}
			}
			s.check("", err)
		})
	}
}
