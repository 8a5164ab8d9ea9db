package chaos

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"murder/test/kit/harness"
)

// Nodes lose power under load: whatever they have not synced is gone. Each has an ext4 file system of its own in an image file.
func TestPowerLoss(t *testing.T) {
	long(t)
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skip("needs mkfs.ext4 (Debian: e2fsprogs)")
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		t.Skipf("needs loop devices: %v", err)
	}
	if !alone(t) {
		return
	}
	r := newReport(t)
	sh(t, "mount --make-rprivate /\nip link set lo up")
	o := stormOptions("")
	o.Frontends = 1
	o.Args = append(o.Args, "--set", "cluster.snapshot_interval=1s", "--set", "cluster.snapshot_threshold=200")
	c := harness.Start(t, o)
	for _, id := range c.Nodes() {
		must(t, c.Kill(id))
		data := filepath.Join(c.Dir, id, "data")
		sh(t, fmt.Sprintf("rm -f %[1]s/ballast\nmkfs.ext4 -q -m 0 -J size=4 -d %[1]s %[1]s.img 1g\n%[2]s", data, mountImage(data)))
		t.Cleanup(func() { must(t, unix.Unmount(data, unix.MNT_DETACH)) })
	}
	must(t, c.StartAll(c.Nodes()))
	one := func(who func(*storm) (string, error)) func(*storm) error {
		return func(s *storm) error {
			id, err := who(s)
			if err == nil {
				err = s.cutPower(id)
			}
			if err == nil {
				err = s.start(id)
			}
			return err
		}
	}
	newStorm(r, c, r.rand()).run([]fault{
		{kind: "power loss of the leader", do: one((*storm).leader)},
		{kind: "power loss of a follower", do: one((*storm).follower)},
		{kind: "power loss of all nodes", do: func(s *storm) error {
			if err := s.cutPower(c.Nodes()...); err != nil {
				return err
			}
			return s.start(c.Nodes()...)
		}},
		{kind: "power loss of all nodes, the frontend returns first", do: frontendReturnsFirst},
	})
}

// frontendReturnsFirst checks that a frontend restarts with a recent map while no coordinator runs.
func frontendReturnsFirst(s *storm) error {
	reaches := func(metric string, index float64) error {
		return s.retry(func() error {
			m, err := s.c.Metrics(s.ctx, "f1")
			if err == nil && m[metric] < index {
				err = fmt.Errorf("%s of f1 is %v, want at least %v", metric, m[metric], index)
			}
			return err
		})
	}
	m, err := s.c.Metrics(s.ctx, "f1")
	if err != nil {
		return err
	}
	index := m["murder_applied_index"]
	// A snapshot is listed just before its directory is synced, so wait for the one after it.
	if err := reaches("murder_snapshot_index", index); err != nil {
		return err
	}
	if m, err = s.c.Metrics(s.ctx, "f1"); err == nil {
		err = reaches("murder_snapshot_index", m["murder_snapshot_index"]+1)
	}
	if err == nil {
		err = s.cutPower(s.c.Nodes()...)
	}
	if err == nil {
		err = s.c.Launch("f1")
	}
	if err == nil {
		err = reaches("murder_applied_index", index)
	}
	if err != nil {
		return err
	}
	return s.start(s.c.Coordinators()...)
}

// mountImage is the command that mounts a data directory. The journal is committed by fsync alone, not by a timer.
func mountImage(data string) string {
	return fmt.Sprintf("mount -o loop,commit=600,noinit_itable %[1]s.img %[1]s", data)
}

// cutPower ends nodes at the same moment, discards their unsynced writes and mounts their disks again.
func (s *storm) cutPower(ids ...string) error {
	for _, id := range ids {
		if err := s.c.Pause(id); err != nil {
			return err
		}
	}
	for _, id := range ids {
		data := s.data(id)
		witness := filepath.Join(data, "unsynced")
		if err := errors.Join(s.c.Kill(id), os.WriteFile(witness, []byte("lost"), 0o600)); err != nil {
			return err
		}
		if err := shutDownFileSystem(data); err != nil {
			return err
		}
		if out, err := exec.Command("sh", "-ec", "umount "+data+"\n"+mountImage(data)).CombinedOutput(); err != nil {
			return fmt.Errorf("mounting the disk of %s again: %w: %s", id, err, out)
		}
		if text, _ := os.ReadFile(witness); len(text) > 0 {
			return fmt.Errorf("an unsynced write of %s survived: this was no power loss", id)
		}
	}
	return nil
}

// shutDownFileSystem stops the file system that is mounted at dir without writing its cache or its journal.
func shutDownFileSystem(dir string) error {
	const (
		ext4Shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN in linux/ext4.h
		noLogFlush   = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	)
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &own), unix.Stat(filepath.Dir(dir), &parent)); err != nil {
		return err
	}
	if own.Dev == parent.Dev { // it would stop the machine's own disk
		return fmt.Errorf("%s is not a mount point", dir)
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), ext4Shutdown, noLogFlush), f.Close())
}
