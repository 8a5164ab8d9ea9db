package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/history"
)

func undecided(err error) bool { return errors.Is(err, history.ErrUndecided) }

// withSkew starts nodes with a wall clock that movedClock can move.
func withSkew(c *harness.Cluster) func(string, *exec.Cmd) error {
	return func(id string, cmd *exec.Cmd) error {
		cmd.Env = append(os.Environ(), "MURDER_SKEW="+skewFile(c, id))
		return cmd.Start()
	}
}

// skewFile holds how far a node's wall clock is ahead, in a build that looks at it.
func skewFile(c *harness.Cluster, id string) string { return filepath.Join(c.Dir, id+".skew") }

// movedClock moves a node's wall clock by hours or days, either way, and later back. New connections are made
// meanwhile, so certificates are looked at; they have to be good at both times.
func movedClock(s *storm) error {
	id, _ := s.anyone()
	by := s.between(time.Minute, 20*24*time.Hour)
	if s.rnd.IntN(2) == 0 {
		by = -s.between(time.Second, 20*time.Minute) // further back a young cluster's certificates are not good yet
	}
	if err := os.WriteFile(skewFile(s.c, id), []byte(by.String()), 0o600); err != nil {
		return err
	}
	time.Sleep(50 * time.Millisecond)
	if err := s.goOn(30); err != nil {
		return err
	}
	if s.rnd.IntN(2) == 0 {
		l, err := s.leader()
		if err == nil && l != id {
			err = s.retry(func() error { return s.ctl("cluster", "transfer") })
		}
		if err != nil {
			return err
		}
	}
	if err := s.settle(); err != nil {
		return fmt.Errorf("clock of %s moved by %s: %w", id, by, err)
	}
	return os.WriteFile(skewFile(s.c, id), []byte("0s"), 0o600) // without the file the clock stays as it is
}

func (s *storm) data(id string) string { return filepath.Join(s.c.Dir, id, "data") }

// changedBits changes a stopped coordinator's log. It must find that and say so, unless the change is where
// nobody reads any more: then it must be like the others. With its log put right it comes back.
func changedBits(s *storm) error {
	id, err := s.follower()
	if err == nil {
		err = s.c.Kill(id)
	}
	if err != nil {
		return err
	}
	db := filepath.Join(s.data(id), "raft", "raft.db")
	whole, err := os.ReadFile(db)
	if err != nil {
		return err
	}
	damaged := bytes.ReplaceAll(whole, []byte("user."), []byte("usfr."))
	if s.rnd.IntN(2) == 0 {
		damaged = whole[:s.rnd.IntN(len(whole))]
	}
	if err := os.WriteFile(db, damaged, 0o600); err != nil {
		return err
	}
	if err := s.c.Launch(id); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	if s.c.AwaitReady(ctx, id) == nil {
		s.t.Logf("%7.1f s: the bits are where nobody reads", time.Since(s.begun).Seconds())
		return nil
	}
	if code, err := s.c.Ended(ctx, id); err != nil || code != 76 {
		return fmt.Errorf("%s with a damaged log: exit %d, %v", id, code, err)
	}
	if err := os.WriteFile(db, whole, 0o600); err != nil {
		return err
	}
	return s.start(id)
}

// lostDisk empties a killed coordinator's directory. It joins again as a new one, and votes after a while.
func lostDisk(s *storm) error {
	id, err := s.follower()
	if err == nil {
		err = s.c.Kill(id)
	}
	if err == nil {
		err = s.joinAnew(id)
	}
	if err == nil {
		err = s.allVote()
	}
	return err
}

// joinAnew starts a stopped node with an empty disk, and lets it join as its configuration says.
func (s *storm) joinAnew(id string) error {
	err := emptyDir(s.data(id))
	if err == nil {
		err = s.c.Launch(id)
	}
	if err != nil {
		return err
	}
	role := "coordinator"
	if id[0] == 'f' {
		role = "frontend"
	}
	return s.retry(func() error {
		at, err := s.member(id)
		if err != nil {
			return err
		}
		token, err := s.c.Murderctl(s.ctx, at, "cluster", "token", "create", "--role", role)
		if err == nil {
			_, err = s.c.Murderctl(s.ctx, id, "cluster", "join", strings.TrimSpace(string(token)))
		}
		return err
	})
}

// member returns a coordinator that follows a leader, other than a node that joins and knows none.
func (s *storm) member(but string) (string, error) {
	for _, id := range s.c.Coordinators() {
		if id == but {
			continue
		}
		if st, err := s.c.Status(s.ctx, id); err == nil && st.Leader != "" {
			return id, nil
		}
	}
	return "", errors.New("no coordinator knows a leader")
}

// allVote waits until all coordinators vote.
func (s *storm) allVote() error {
	return s.retry(func() error {
		l, err := s.leader()
		if err != nil {
			return err
		}
		st, err := s.c.Status(s.ctx, l)
		if err == nil && st.Voters != len(s.c.Coordinators()) {
			err = fmt.Errorf("%d voters", st.Voters)
		}
		return err
	})
}

// removed takes a node out of the cluster for good, and in again with nothing on its disk.
func removed(who func(*storm) (string, error)) func(*storm) error {
	return func(s *storm) error {
		id, err := who(s)
		if err == nil {
			err = s.retry(func() error { return s.ctl("node", "remove", id, "--yes") })
		}
		if err == nil {
			err = s.c.Kill(id)
		}
		if err == nil {
			err = s.goOn(10)
		}
		if err == nil {
			err = s.joinAnew(id)
		}
		if err == nil {
			err = s.allVote()
		}
		return err
	}
}

// lostQuorum kills all coordinators at once, and lets one go on alone: the one that murderd recover names. Nothing that
// was promised may be missing there. The others join anew.
func lostQuorum(s *storm) error {
	ids := s.c.Coordinators()
	s.rnd.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	for _, id := range ids {
		if err := s.c.Kill(id); err != nil {
			return err
		}
	}
	say := func(id string) string { return filepath.Join(s.c.Dir, id+".survivor") }
	for _, id := range ids {
		defer os.Remove(say(id))
		out, err := s.c.Murderd(s.ctx, id, "recover", "--json")
		if err == nil {
			err = os.WriteFile(say(id), out, 0o600)
		}
		if err != nil {
			return err
		}
	}
	survivor := ""
	var refused error
	for _, id := range ids {
		args := []string{"--yes"}
		for _, o := range ids {
			if o != id {
				args = append(args, say(o))
			}
		}
		_, err := s.c.Murderd(s.ctx, id, "recover", args...)
		if err == nil {
			survivor = id
			break
		}
		refused = errors.Join(refused, err)
	}
	if survivor == "" {
		return refused
	}
	if err := s.start(survivor); err != nil {
		return err
	}
	if err := s.goOn(10); err != nil {
		return fmt.Errorf("%s alone: %w", survivor, err)
	}
	for _, id := range ids {
		if id == survivor {
			continue
		}
		if err := s.joinAnew(id); err != nil {
			return err
		}
	}
	return s.allVote()
}

// emptyDir removes what is in a directory, which may be a file system of its own.
func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// oldCopy gives a learner the directory that it had some time ago, as from an image of its disk.
func oldCopy(s *storm) error {
	id, _ := s.learner()
	old := s.data(id) + ".old"
	defer os.RemoveAll(old)
	err := s.c.Stop(id)
	if err == nil {
		err = os.CopyFS(old, os.DirFS(s.data(id)))
	}
	if err == nil {
		err = s.start(id)
	}
	if err == nil {
		err = s.goOn(50)
	}
	if err == nil {
		err = s.c.Kill(id)
	}
	if err == nil {
		err = emptyDir(s.data(id))
	}
	if err == nil {
		err = os.CopyFS(s.data(id), os.DirFS(old))
	}
	if err == nil {
		err = filepath.WalkDir(s.data(id), func(path string, d fs.DirEntry, err error) error { // CopyFS forgets modes
			if err == nil && !d.IsDir() {
				err = os.Chmod(path, 0o600)
			}
			return err
		})
	}
	if err == nil {
		err = s.start(id)
	}
	return err
}
