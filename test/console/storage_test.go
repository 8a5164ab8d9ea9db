//go:build cyrus

package console

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"murder/internal/hostcall"
	"murder/internal/syncwatch"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// smallDisk mounts a file system of 20 MiB.
func smallDisk(t *testing.T) string {
	dir, err := os.MkdirTemp("", "murder-disk-") // Cyrus cannot enter the parent of t.TempDir
	check(t, err)
	t.Cleanup(func() { os.Remove(dir) })
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=1777,size=20m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Fatalf("mounting a small disk: %v: %s", err, out)
	}
	t.Cleanup(func() { exec.Command("umount", "-l", dir).Run() })
	return dir
}

// addAgent starts an agent, and the sync-watch through which it reads the server's disks.
func addAgent(t *testing.T, c *harness.Cluster, be *cyrus.Node) {
	id, socket := "a"+be.Name, filepath.Join(c.Dir, be.Name+".watch")
	c.Setenv(id, hostcall.SocketVariable, socket)
	check(t, c.Join(t.Context(), id, "agent", be.Host, fmt.Sprintf(
		"[mupdate]\nlisten = [%q]\n[mupdate.identities.%s]\nrole = 'backend'\nservers = [%q]\npassword = %q\n", be.Addr(3906), be.Name, be.Server, password)))
	_, err := c.Murderctl(t.Context(), "c1", "node", "backends", id, be.Server)
	check(t, err)

	masters, err := be.Servers("master")
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = syncwatch.Serve(ctx, slices.Min(masters), socket, "0", slog.New(slog.NewTextHandler(t.Output(), nil)))
	}()
	t.Cleanup(func() { cancel(); <-ended })
}

// The screenshot "outage" is the source of docs/guides/console.png.
func TestBackupsAndSpaceInChromium(t *testing.T) {
	t.Parallel()
	cyrus.Require(t, "chromium")
	dir, disk := t.TempDir(), smallDisk(t)
	repository := t.TempDir()
	c, be1, be2 := startPair(t, map[string][]string{"be1": {"partition-second: " + smallDisk(t)}, "be2": {"partition-second: " + disk}},
		"c2/backup.mail.repository="+repository, "c2/backup.mail.key_file="+filepath.Join(dir, "key"), "c1/backup.dir="+dir)
	addAgent(t, c, be1)
	addAgent(t, c, be2)
	f1, b := logIn(t, c, "f1", nil), startBrowser(t)
	b.open(link(t, c, "f1"))
	b.submit("/login")

	f1.await("/backups", "Mail backups on c2 are failing.", "murderctl backup mail init")
	for _, command := range []string{"init", "run"} {
		_, err := c.Murderctl(t.Context(), "c2", "backup", "mail", command)
		check(t, err)
	}
	f1.await("/backups", "No backup is late or failing.", "c2: 1 account, up to ", repository, " ago", "c3 not scheduled")
	f1.await("/user?name=u1", " ago, by c2")
	b.inspect("backups", f1.base+"/backups")

	filler := filepath.Join(disk, "filler")
	check(t, os.WriteFile(filler, make([]byte, 19<<20), 0o600))
	f1.await("/backends", "A disk of "+be2.Server+" is filling up", "replica of "+be1.Server, "partition-second "+disk, "95 % filling up", "1.0 MB free")
	b.inspect("space", f1.base+"/backends")
	b.inspect("space-overview", f1.base+"/")
	b.wantText("95 % filling up")

	check(t, os.Remove(filler))
	f1.await("/backends", "partition-second "+disk+"\n      0 %")
	check(t, be1.Stop())
	f1.await("/", be1.Server+" is down. 1 user cannot read mail", "IMAP fails from", "first power "+be1.Server+" off")
	b.inspect("outage", f1.base+"/")

	// The other coordinators still know the age of the backups.
	check(t, c.Kill("c2"))
	f1.await("/backups", "The backup node c2 is down.", "c2: 1 account, up to ", "c2 did not respond", "--take-over")
	b.inspect("backups-down", f1.base+"/backups")
}
