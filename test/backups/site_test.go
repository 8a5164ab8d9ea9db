//go:build cyrus

package backups

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backup/mailbackup"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/internal/mailrepo"
	"murder/internal/objstore"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/wait"
)

// onDisk is the TempDir of a rig that must not be in memory.
var onDisk = cyrus.RunInMemory()

func TestMain(m *testing.M) { harness.Main(m) }

const patience = 3 * time.Minute

// siteOptions describe a site. The zero value has the backup node c1, the frontend f1, and the backends be1 and be2.
type siteOptions struct {
	Coordinators int  // default 1
	Pair         bool // be2 is the asynchronous replica of be1, without automatic failover
	// Settings are [NODE/]KEY=VALUE, as for murderd dev --set.
	Settings []string
	// BackupNodes each get a directory repository; default c1.
	BackupNodes []string
	// Uninitialized leaves out murderctl backup mail init.
	Uninitialized bool
	Cyrus         cyrus.Options
}

// site is a cluster before real Cyrus backends. No scheduled run starts unless Settings change backup.mail.every.
type site struct {
	*harness.Cluster
	rig      *cyrus.Rig
	be1, be2 *cyrus.Node
	at       string // the node that commands go to
	// repository and keyFile are those of the first backup node.
	repository, keyFile string
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		noError(t, err)
		return v
	}
}

func wantText(t testing.TB, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q is not in:\n%s", part, got)
		}
	}
}

// startSite connects the backends to the frontend's MUPDATE port, so any coordinator may die.
func startSite(t testing.TB, so siteOptions) *site {
	cyrus.Require(t)
	net := must[*loopback.Net](t)(loopback.Claim())
	t.Cleanup(func() { net.Release() })

	o := so.Cyrus
	o.Net, o.Backends, o.LoginOf = net, max(o.Backends, 2), map[string]string{}
	args := must[[]string](t)(cyrus.ClusterArgs(o))
	for i := range o.Backends {
		name := fmt.Sprint("be", i+1)
		o.LoginOf[name] = name
		args = slices.Concat(args, []string{"--mupdate-backend", name + ":labpass=" + name + ".rig.test"}, must[[]string](t)(cyrus.OrderArgs(name)))
	}

	if so.BackupNodes == nil {
		so.BackupNodes = []string{"c1"}
	}
	dir := t.TempDir()
	settings := []string{"backup.mail.start=" + time.Now().Add(12*time.Hour).Format("15:04"), "backup.mail.rate=0", "cluster.timing=wan"}
	for _, id := range so.BackupNodes {
		noError(t, os.Mkdir(filepath.Join(dir, id), 0o700))
		settings = append(settings, id+"/backup.mail.repository="+filepath.Join(dir, id), id+"/backup.mail.key_file="+filepath.Join(dir, id+".key"))
	}
	for _, setting := range append(settings, so.Settings...) {
		args = append(args, "--set", setting)
	}

	s := &site{at: "c1", repository: filepath.Join(dir, so.BackupNodes[0]), keyFile: filepath.Join(dir, so.BackupNodes[0]+".key")}
	s.Cluster = harness.Start(t, harness.Options{Net: net, Coordinators: max(so.Coordinators, 1), Args: args})
	s.startBackends(t, o, so.Pair)
	for _, id := range so.BackupNodes {
		if !so.Uninitialized {
			must[[]byte](t)(s.Murderctl(t.Context(), id, "backup", "mail", "init"))
		}
	}
	return s
}

func (s *site) startBackends(t testing.TB, o cyrus.Options, pair bool) {
	o.Mupdate, o.Users = s.Addr("f1", "mupdate"), []string{}
	s.rig = must[*cyrus.Rig](t)(cyrus.New(o))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.rig.Logs(20))
		}
		s.rig.Close()
	})
	s.be1, s.be2 = s.rig.Node("be1"), s.rig.Node("be2")

	if pair {
		s.ctl(t, "backend", "replica", "sync", s.be1.Server, "off")
		printed := s.ctl(t, "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server)
		s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--off")

		_, printed, _ = strings.Cut(printed, "# imapd.conf\n")
		imapdConf, printed, _ := strings.Cut(printed, "# cyrus.conf\n")
		cyrusConf := printed[:strings.LastIndex(printed, "}")+1] + "\n"
		noError(t, s.be1.Extend(imapdConf, cyrusConf))
		noError(t, s.be2.Extend(imapdConf, cyrusConf))
	}
	noError(t, s.rig.StartAll())
	if pair {
		s.awaitReplicated(t)
	}
}

// awaitReplicated returns when the replica has all that its backend has now.
func (s *site) awaitReplicated(t testing.TB) {
	t.Helper()
	now := time.Now()
	client := must[*admin.Client](t)(s.Admin(s.at))
	defer client.Close()

	wait.Until(t, patience, "the replica has everything", func() bool {
		pairs, err := failover.ListPairs.Do(t.Context(), client)
		return err == nil && slices.ContainsFunc(pairs, func(p pairstatus.Status) bool { return p.Lag != nil && p.Lag.Reached.After(now) })
	})
}

// ctl runs a murderctl command that must succeed.
func (s *site) ctl(t testing.TB, args ...string) string {
	t.Helper()
	out, err := s.Murderctl(t.Context(), s.at, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

// fails runs a murderctl command that must fail, and returns its output and its error.
func (s *site) fails(t testing.TB, args ...string) string {
	t.Helper()
	out, err := s.Murderctl(t.Context(), s.at, args...)
	if err == nil {
		t.Fatalf("murderctl %s succeeded:\n%s", strings.Join(args, " "), out)
	}
	return string(out) + err.Error()
}

// backUp runs murderctl backup mail run, which must save everything, and returns the first backup node's result.
func (s *site) backUp(t testing.TB, args ...string) mailbackup.Task {
	t.Helper()
	var tasks []mailbackup.Task
	noError(t, json.Unmarshal([]byte(s.ctl(t, append([]string{"backup", "mail", "run", "-o", "json"}, args...)...)), &tasks))
	return tasks[0]
}

// direct returns the flags that read the repository without the cluster.
func (s *site) direct() []string {
	return []string{"--repository", s.repository, "--key-file", s.keyFile}
}

func (s *site) open(t testing.TB) *mailrepo.Repository {
	t.Helper()
	key := must[*mailrepo.Key](t)(mailrepo.ReadKey(s.keyFile))
	return must[*mailrepo.Repository](t)(mailrepo.Open(t.Context(), objstore.Dir(s.repository), key, t.TempDir()))
}

func addresses(n *cyrus.Node) mailuser.Backend {
	return mailuser.Backend{IMAP: n.Addr(cyrus.IMAPPort), Sieve: n.Addr(cyrus.SievePort)}
}

// create creates a small standard user on a backend. The users u1 to u9 can also log in at the frontend.
func (s *site) create(t testing.TB, n *cyrus.Node, name string) mailuser.User {
	t.Helper()
	u := mailuser.User{Name: name}
	noError(t, u.Create(addresses(n), mailuser.Small))
	return u
}

// as runs commands as a user at a backend, and returns their untagged responses.
func (s *site) as(t testing.TB, n *cyrus.Node, user string, commands ...string) string {
	t.Helper()
	c, err := mailuser.User{Name: user}.Login(n.Addr(cyrus.IMAPPort))
	noError(t, err)
	defer c.Close()

	var lines []string
	for _, command := range commands {
		r, err := c.OK("%s", command)
		noError(t, err)
		lines = append(lines, r.Lines...)
	}
	return strings.Join(lines, "\n")
}

// deliver sends mailuser.Message(id, size) through the frontend.
func (s *site) deliver(t testing.TB, id string, size int, users ...string) {
	t.Helper()
	c := must[*lmtpline.Conn](t)(lmtpline.Dial(s.Addr("f1", "lmtp")))
	defer c.Close()

	for _, reply := range must[[]lmtpline.Reply](t)(c.Deliver(mailuser.Message(id, size), users...)) {
		if reply.Code != 250 {
			t.Fatalf("delivering %s: %v", id, reply)
		}
	}
}
