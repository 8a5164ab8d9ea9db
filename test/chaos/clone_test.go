package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/peer/outcome"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// A copy of a node starts on another machine while the original runs. It is refused, and the cluster goes on.
func TestClonedNodes(t *testing.T) {
	long(t)
	r := newReport(t)
	spare, err := loopback.Claim()
	if errors.Is(err, loopback.ErrOneAddress) {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, spare.Release()) })
	o := stormOptions("")
	o.Frontends = 1
	newStorm(r, harness.Start(t, o), r.rand()).run([]fault{
		{kind: "leader cloned", do: cloned((*storm).leader, spare.Host(1), true)},
		{kind: "follower cloned", do: cloned((*storm).follower, spare.Host(2), false)},
		{kind: "learner cloned", do: cloned((*storm).learner, spare.Host(3), false)},
	})
}

// cloned copies a stopped node, restarts it, and then starts the copy on another host. With leads, the original is the leader
// again by then.
func cloned(who func(*storm) (string, error), host string, leads bool) func(*storm) error {
	return func(s *storm) error {
		id, err := who(s)
		if err != nil {
			return err
		}
		original, _, err := net.SplitHostPort(s.c.Addr(id, "mupdate"))
		if err == nil {
			err = s.c.Stop(id)
		}
		if err != nil {
			return err
		}
		config, err := s.copyNode(id, original, host)
		defer func() { s.check(os.RemoveAll(filepath.Dir(config))) }()
		if err == nil {
			err = s.start(id)
		}
		if err == nil {
			err = s.goOn(30)
		}
		if err == nil && leads {
			err = s.retry(func() error {
				// A transfer can time out and still succeed. Another one to the leader itself is refused.
				if l, err := s.leader(); err != nil || l == id {
					return err
				}
				return s.ctl("cluster", "transfer", id)
			})
		}
		if err != nil {
			return err
		}
		bin, err := harness.Binaries()
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(s.ctx, patience)
		defer cancel()
		cmd := exec.CommandContext(ctx, filepath.Join(bin, "murderd"), "--config", config)
		cmd.SysProcAttr = harness.ChildAttr()
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != outcome.ExitCorrupt || !bytes.Contains(out, []byte("in use by a live node at "+original+":")) {
			return errors.Join(fmt.Errorf("the copy of %s was not refused:\n%s", id, out), err)
		}
		out, _ = s.c.Murderctl(s.ctx, id, "doctor") // exits with 1
		if !bytes.Contains(out, []byte(original+":")) || !bytes.Contains(out, []byte(host+":")) {
			return fmt.Errorf("doctor does not name %s and %s:\n%s", original, host, out)
		}
		return nil
	}
}

// copyNode copies a node's directory and returns the configuration file of the copy, which has another host and admin socket.
func (s *storm) copyNode(id, oldHost, newHost string) (string, error) {
	from, to := filepath.Join(s.c.Dir, id), filepath.Join(s.c.Dir, id+"-copy")
	config := filepath.Join(to, "copy.toml")
	if err := os.Mkdir(to, 0o700); err != nil {
		return config, err
	}
	if out, err := exec.Command("cp", "-a", filepath.Join(from, "data"), to).CombinedOutput(); err != nil {
		return config, fmt.Errorf("copying %s: %w: %s", id, err, out)
	}
	key := strings.ToUpper(id)
	text, err := os.ReadFile(s.c.Env(key + "_CONFIG"))
	if err != nil {
		return config, err
	}
	changes := strings.NewReplacer(s.data(id), filepath.Join(to, "data"), s.c.Env(key+"_ADMIN"), filepath.Join(to, "admin.sock"), oldHost+":", newHost+":")
	return config, os.WriteFile(config, []byte(changes.Replace(string(text))), 0o600)
}
