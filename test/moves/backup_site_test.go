//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/manual"
)

const (
	copiesPage  = "../../docs/reference/snapshots.md"
	restorePage = "../../docs/runbooks/restore-mail.md"
)

// backupSite has the servers of the manual: its be1 and be1r are the rig's be1 and be2, and its be2 is lone.
type backupSite struct {
	*relaySite
	lone   *cyrus.Node
	backup string // the directory that the reader chooses
}

func startBackupSite(t *testing.T) *backupSite {
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "reconcile.every=1h"}},
		cyrus.Options{Backends: 3, BackgroundPush: true, Users: []string{"jane", "janet", "anna", "kim", "lee", "max", "maxine", "pat", "pat-earlier", "sam"}})
	return &backupSite{relaySite: s, lone: s.rig.Node("be3")}
}

// procedure runs the command blocks of one section of the manual, in their order.
type procedure struct {
	site    *backupSite
	page    *manual.Page
	heading string
}

// follow fails the test if it leaves out a block of the section.
func (s *backupSite) follow(t *testing.T, path, heading string) procedure {
	page := must[*manual.Page](t)(manual.Read(path))
	t.Cleanup(func() {
		if block, err := page.Take(heading); err == nil && !t.Failed() {
			t.Errorf("not run, below %q: %s", heading, block)
		}
	})
	return procedure{s, page, heading}
}

var exampleBackup = regexp.MustCompile(`(?m)^backup=[/\w-]+$`)

// take joins the next blocks, for steps that share shell variables.
func (p procedure) take(t *testing.T, blocks int) string {
	t.Helper()
	var script strings.Builder
	for range blocks {
		script.WriteString(must[string](t)(p.page.Take(p.heading)))
	}
	return exampleBackup.ReplaceAllLiteralString(script.String(), "backup="+p.site.backup)
}

// on runs the next block on each of the servers.
func (p procedure) on(t *testing.T, nodes ...*cyrus.Node) (out string) {
	t.Helper()
	block := p.take(t, 1)
	for _, n := range nodes {
		switch block {
		case "systemctl stop cyrus-imapd\n":
			noError(t, n.Stop())
		case "systemctl start cyrus-imapd\n":
			startCopied(t, n)
		default:
			out = runShell(t, n, block)
		}
	}
	return out
}

func startCopied(t *testing.T, n *cyrus.Node) {
	t.Helper()
	noError(t, n.Rename(n.Server)) // rewrites the accounts: unlike Debian, the rig has them in configdirectory
	runShell(t, n, "chown cyrus /var/lib/cyrus/sasldb2")
	noError(t, n.Start())
}

// ctl runs the next block on a coordinator, and looks for texts in its output or error.
func (p procedure) ctl(t *testing.T, want ...string) {
	t.Helper()
	s := p.site
	line := strings.NewReplacer("be1r", s.be2.Server, "be1", s.be1.Server, "be2", s.lone.Server).Replace(p.take(t, 1))
	out, err := s.Murderctl(t.Context(), s.at, strings.Fields(line)[1:]...)
	t.Log(line, string(out), err)

	if len(want) == 0 {
		noError(t, err)
	}
	wantIn(t, fmt.Sprint(string(out), err), want...)
}

func runShell(t *testing.T, n *cyrus.Node, script string) string {
	t.Helper()
	out := must[string](t)(n.Shell(t.Context(), script))
	t.Log(script, out)
	return out
}

// copyStopped backs a server up without snapshots.
func (s *backupSite) copyStopped(t *testing.T, n *cyrus.Node) {
	p := s.follow(t, copiesPage, "Copy a stopped server")
	p.on(t, n)
	s.backup = strings.TrimSpace(strings.TrimPrefix(p.on(t, n), "saved "))
	p.on(t, n)
}

// throughArchive replaces the backup with what comes back from another host. It and the snapshots below are made as in
// the manual of 0.6.0, because sites still have those.
func (s *backupSite) throughArchive(t *testing.T, n *cyrus.Node) {
	runShell(t, n, "backup="+s.backup+`
		(umask 077; tar -C "$backup" -czf "$backup.tar.gz" var)
		mkdir "$backup.back"; tar -C "$backup.back" -xzf "$backup.tar.gz"`)
	s.backup += ".back"
}

// moveToBtrfs prepares a server for snapshots, on a loop file. Symbolic links take the place of bind mounts.
func (s *backupSite) moveToBtrfs(t *testing.T, n *cyrus.Node) {
	dir := filepath.Join(s.rig.Dir, "srv/mail")
	const mount = `mkdir -p "$0"; truncate -s 512M "$0.img"; mkfs.btrfs -q "$0.img"; mount -o loop "$0.img" "$0"`
	if out, err := exec.Command("sh", "-ec", mount, dir).CombinedOutput(); err != nil {
		cyrus.Lacking(t, fmt.Sprintf("btrfs-progs, and a kernel with Btrfs and loop devices: %v: %s", err, out))
	}
	t.Cleanup(func() { noError(t, exec.Command("umount", "--lazy", dir).Run()) })

	noError(t, n.Stop())
	runShell(t, n, `btrfs subvolume create /srv/mail/live
		mkdir -m 700 /srv/mail/snapshots
		cd / && cp -a --parents var/lib/cyrus var/spool/cyrus var/spool/sieve /srv/mail/live`)
	for part, path := range map[string]string{"conf": "var/lib/cyrus", "spool": "var/spool/cyrus", "sieve": "var/spool/sieve"} {
		noError(t, os.RemoveAll(filepath.Join(n.Dir(), part)))
		noError(t, os.Symlink(filepath.Join(dir, "live", path), filepath.Join(n.Dir(), part)))
	}
	startCopied(t, n)
}

func (s *backupSite) snapshot(t *testing.T, n *cyrus.Node) {
	out := runShell(t, n, "btrfs subvolume snapshot -r /srv/mail/live /srv/mail/snapshots/$(date +%F-%H%M%S)")
	s.backup = regexp.MustCompile(`/srv/mail/snapshots/[\d-]+`).FindString(out)
}

// awaitDelivery retries like an MTA, because the frontend may not have noticed yet that a server is back.
func (s *backupSite) awaitDelivery(t *testing.T, user, id string) {
	t.Helper()
	pairAwait(t, user+" gets mail", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), user, id)
		if reply.Code >= 500 {
			t.Fatalf("mail for %s bounces: %v", user, reply)
		}
		return pairCheck(reply.Code == 250, fmt.Sprint(reply, err))
	})
}
