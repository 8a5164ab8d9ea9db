//go:build cyrus

package moves

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/internal/hostcall"
	"murder/internal/syncwatch"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// diskLayouts has the file system of a server's directory and, with a metapartition, that of its spool.
var diskLayouts = map[string][]string{"ext4": {"ext4"}, "xfs": {"xfs"}, "btrfs": {"btrfs"}, "metapartition": {"ext4", "ext4"}}

// No timer commits a journal during a test. The copy of an image has the original's UUID.
var mountOptions = map[string]string{"ext4": "commit=300", "btrfs": "commit=300", "xfs": "nouuid"}

// poweredHost is a Cyrus server whose data is on loop devices.
type poweredHost struct {
	*cyrus.Node
	types, dirs, images []string
	socket              string // of sync-watch; empty without an agent
	stopWatch           func()
}

func runScript(t testing.TB, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// onLoopDevices moves an empty server to a layout. It gets an agent and sync-watch if a cluster is given.
func onLoopDevices(t testing.TB, n *cyrus.Node, layout, imapdConf, cyrusConf string, c *harness.Cluster) *poweredHost {
	t.Helper()
	h := &poweredHost{Node: n, types: diskLayouts[layout], stopWatch: func() {}}
	if _, err := exec.LookPath("mkfs." + h.types[0]); err != nil {
		cyrus.Lacking(t, "e2fsprogs, xfsprogs and btrfs-progs")
	}
	noError(t, n.Stop())
	if layout == "metapartition" {
		noError(t, n.Extend(imapdConf+metapartitionOptions(n), cyrusConf))
	}

	for i, kind := range h.types {
		dir, image := filepath.Join(n.Dir(), []string{"", "spool"}[i]), fmt.Sprint(n.Dir(), ".img", i)
		runScript(t, `truncate -s 320M "$2"; mkfs.$3 -q "$2"; mv "$1" "$1.old"; mkdir "$1"; mount -o "loop,$4" "$2" "$1"
			cp -a "$1.old/." "$1"; rm -r "$1.old"`, dir, image, kind, mountOptions[kind])
		h.dirs, h.images = append(h.dirs, dir), append(h.images, image)
	}
	h.settle(t)
	t.Cleanup(func() {
		h.stopWatch()
		n.Kill()
		runScript(t, `umount --lazy "$1"`, n.Dir())
	})

	if c != nil {
		h.socket = filepath.Join(c.Dir, n.Name+".watch")
		c.Spawn = func(_ string, cmd *exec.Cmd) error {
			cmd.Env = append(cmd.Env, hostcall.SocketVariable+"="+h.socket)
			return cmd.Start()
		}
		noError(t, c.Join(t.Context(), "a"+n.Name, "agent", n.Host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", n.Addr(3906))))
		c.Spawn = nil
		must[[]byte](t)(c.Murderctl(t.Context(), "c1", "node", "backends", "a"+n.Name, n.Server))
	}
	h.powerOn(t)
	if c != nil {
		report := fmt.Sprintf("backend=%s needs_flush=%t", n.Server, layout == "btrfs" || layout == "metapartition")
		pairAwait(t, "the coordinator knows the disks", func() error { return pairCheck(strings.Contains(c.Logs(1000), report), c.Logs(10)) })
	}
	return h
}

func (h *poweredHost) powerOn(t testing.TB) {
	t.Helper()
	noError(t, h.Start())
	h.watch(t)
}

// watch runs the part of sync-watch that serves the agent.
func (h *poweredHost) watch(t testing.TB) {
	if h.socket == "" {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	master, ended := slices.Min(must[[]int](t)(h.Servers("master"))), make(chan struct{})
	go func() {
		defer close(ended)
		_ = syncwatch.Serve(ctx, master, h.socket, "0", slog.New(slog.DiscardHandler))
	}()
	h.stopWatch = func() { cancel(); <-ended }
	pairAwait(t, "sync-watch listens", func() error { _, err := os.Stat(h.socket); return err })
}

// settle writes all earlier changes to the disks.
func (h *poweredHost) settle(t testing.TB) { runScript(t, `sync -f "$@"`, h.dirs...) }

// cutPower leaves the server off, with only what its disks had received. It copies each image while that is mounted.
func (h *poweredHost) cutPower(t testing.TB) {
	t.Helper()
	h.stopWatch()
	h.Kill()
	for i, dir := range h.dirs {
		runScript(t, `echo unsynced >"$1/unsynced"; stat=/sys/block/$(basename "$(findmnt -no SOURCE "$1")")/stat
			writes() { awk '{print $5, $9}' "$stat"; }
			until before=$(writes); cp --sparse=always "$2" "$2.cut"; [ "$before" = "$(writes)" ]; do :; done`, dir, h.images[i])
	}

	runScript(t, `umount --lazy "$1"`, h.Dir())
	for i, dir := range h.dirs {
		runScript(t, `mv "$2.cut" "$2"; mount -o "loop,$3" "$2" "$1"; [ ! -s "$1/unsynced" ]`, dir, h.images[i], mountOptions[h.types[i]])
	}
}

// unreadable returns those of kim's messages that a mailbox does not have once, with the whole text.
func (h *poweredHost) unreadable(t testing.TB, mailbox string, ids ...string) (lost []string) {
	t.Helper()
	c, err := mailuser.User{Name: "kim"}.Login(h.Addr(cyrus.IMAPPort))
	noError(t, err)
	defer c.Close()
	_, err = c.OK("EXAMINE %s", mailbox)
	noError(t, err)

	reply, _ := c.Do("UID FETCH 1:* BODY.PEEK[]") // Cyrus may refuse it if a file is missing
	for _, id := range ids {
		if strings.Count(strings.Join(reply.Lines, "\n"), mailuser.Message(id, 500)) != 1 {
			lost = append(lost, id)
		}
	}
	return lost
}

// mailSet has the IDs of messages by mailbox.
type mailSet map[string][]string

func (h *poweredHost) lacks(t testing.TB, mail mailSet) (lost []string) {
	t.Helper()
	for mailbox, ids := range mail {
		lost = append(lost, h.unreadable(t, mailbox, ids...)...)
	}
	return lost
}

func (h *poweredHost) wantBodies(t testing.TB, mail mailSet) {
	t.Helper()
	if lost := h.lacks(t, mail); len(lost) > 0 {
		t.Errorf(safety.Violation+"%s cannot read %v", h.Name, lost)
	}
}

// powerSite is a protected pair with the user kim.
type powerSite struct {
	modeSite
	backend, replica *poweredHost
	mail             mailSet
}

func startPowerSite(t testing.TB, layout, mode string, agents bool) *powerSite {
	t.Helper()
	requireBarriers(t)
	s := &powerSite{mail: mailSet{},
		modeSite: modeSite{startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})}}
	var cluster *harness.Cluster
	if agents {
		cluster = s.Cluster
	}
	s.backend = onLoopDevices(t, s.be1, layout, s.imapdConf, s.cyrusConf, cluster)
	s.replica = onLoopDevices(t, s.be2, layout, s.imapdConf, s.cyrusConf, cluster)

	s.as(t, s.be1, "cyrus", "CREATE user.kim default", "CREATE user.kim.copies", "CREATE user.kim.moved")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, mode)
	s.awaitSync(t, s.be1, "protected")
	noError(t, s.AwaitBackends(t.Context()))
	if out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json"); strings.Contains(string(out), "unflushed") == agents { // the rig has other problems
		t.Errorf("with agents %t, doctor says %s", agents, out)
	}
	return s
}

// storeMail ends with COPY and MOVE, because a later upload would commit the spool's journal.
func (s *powerSite) storeMail(t *testing.T, prefix string) {
	t.Helper()
	delivered, copied, moved := prefix+"-delivered", prefix+"-copied", prefix+"-moved"
	pairAwait(t, "the frontend reaches be1", func() error { _, err := s.viaFrontend(t, "kim", "SELECT INBOX"); return err })
	s.deliver(t, "kim", copied, 250)
	s.deliver(t, "kim", moved, 250)
	s.backend.settle(t)
	s.replica.settle(t)

	s.deliver(t, "kim", delivered, 250)
	last := len(s.mail["INBOX"])
	must[string](t)(s.viaFrontend(t, "kim", "SELECT INBOX", fmt.Sprint("COPY ", last+1, " INBOX.copies"), fmt.Sprint("MOVE ", last+2, " INBOX.moved")))
	s.mail["INBOX"] = append(s.mail["INBOX"], copied, delivered)
	s.mail["INBOX.copies"], s.mail["INBOX.moved"] = append(s.mail["INBOX.copies"], copied), append(s.mail["INBOX.moved"], moved)
}
