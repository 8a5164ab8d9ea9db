//go:build cyrus

package differential

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/wait"
)

// bystander is a user whom no script touches.
const bystander = "zoe"

// pair is a frontend and a backend that replicates synchronously, through its agent and a coordinator's relay.
type pair struct {
	layout
	t                *testing.T
	cluster          *harness.Cluster
	backend, replica *cyrus.Node
	sessions         map[string]*imapline.Conn
	expired          bool // the replica has run a job that expunges
	mayDeleteCopy    bool // once, for an inbox that doctor names
	jobOutput        string
	trace            []string      // the steps with their responses
	patience         time.Duration // of a check
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startPair takes the first line of a script.
func startPair(t *testing.T, config string) *pair {
	t.Helper()
	settings := map[string]string{}
	for word := range strings.FieldsSeq(config) {
		key, value, _ := strings.Cut(word, "=")
		settings[key] = value
	}
	p := &pair{t: t, layout: layouts[settings["layout"]], sessions: map[string]*imapline.Conn{}, mayDeleteCopy: settings["delete-copy"] == "true"}
	p.startServers(settings["dav"] == "true", cmp.Or(settings["delete"], "delayed"))

	setup := []string{"CREATE board", "CREATE wall", "SETACL board cyrus lrswipkxtean", "SETACL wall cyrus lrswipkxtean"}
	for _, user := range append(p.users(), bystander) {
		setup = append(setup, fmt.Sprintf("CREATE %q", p.adminName(user, "")))
	}
	c, err := p.backend.IMAP(admin)
	must(t, err)
	defer c.Close()
	for _, command := range setup {
		_, err := c.OK("%s", command)
		must(t, err)
	}

	must(t, p.cluster.AwaitBackends(t.Context()))
	wait.NoError(t, time.Minute, func() error {
		_, err := p.murderctl("backend", "replica", "sync", p.backend.Server, cmp.Or(settings["sync"], "prefer"))
		return err
	})
	wait.NoError(t, time.Minute, p.checkProtected)
	return p
}

func (p *pair) startServers(dav bool, deleteMode string) {
	t := p.t
	if dav && !cyrus.HasHTTP() {
		cyrus.Lacking(t, "cyrus-caldav")
	}
	n, err := loopback.Claim()
	must(t, err)
	t.Cleanup(func() { n.Release() })

	args, conf := p.settings()
	o := cyrus.Options{Net: n, Unix: p.unix, HTTP: dav, NoPush: true, Users: append(p.users(), bystander),
		LoginOf: map[string]string{"be1": "be1", "be2": "be2"}, Conf: map[string][]string{"": append(conf, "search_engine: squat", "delete_mode: "+deleteMode)}}
	common, err := cyrus.ClusterArgs(o)
	must(t, err)
	for name := range o.LoginOf {
		order, err := cyrus.OrderArgs(name)
		must(t, err)
		args = slices.Concat(args, order, []string{"--mupdate-backend", name + ":" + password + "=" + name + ".rig.test"})
	}
	p.cluster = harness.Start(t, harness.Options{Net: n, Coordinators: 1, Args: append(common, args...)})

	o.Mupdate, o.Users = p.cluster.Addr("c1", "mupdate"), []string{}
	rig, err := cyrus.New(o)
	must(t, err)
	t.Cleanup(rig.Close)
	p.backend, p.replica = rig.Node("be1"), rig.Node("be2")
	for _, n := range rig.Backends() {
		must(t, n.RunSyncWatch(p.cluster, n.Name))
		must(t, p.cluster.Join(t.Context(), n.Name, "agent", n.Host, fmt.Sprintf("[mupdate]\nlisten = []\n[replication]\nlisten = [%q]\n", n.Addr(2006))))
		_, err := p.murderctl("node", "backends", n.Name, n.Server)
		must(t, err)
	}

	printed, err := p.murderctl("backend", "replica", "set", p.backend.Server, "--on", p.replica.Server)
	must(t, err)
	files := regexp.MustCompile(`(?s)# imapd.conf\n(.*)# cyrus.conf\n(.*\}\n)`).FindStringSubmatch(printed)
	for _, n := range rig.Backends() {
		must(t, n.Extend(files[1]+"sync_host: "+n.Host+"\n", files[2])) // the hosts share 127.0.0.1
	}
	must(t, rig.StartAll())
}

func (p *pair) murderctl(args ...string) (string, error) {
	out, err := p.cluster.Murderctl(p.t.Context(), "c1", args...)
	return string(out), err
}

var (
	syncError = regexp.MustCompile(`(?i)^be\d/(c?sync.*(\werror|fail|fatal|unable|NO resp|already in use)|master.*sync)`)
	processID = regexp.MustCompile(`\[\d+\]|pid:\d+|age:\S+`)
)

// diagnosis returns doctor's report, and Cyrus's latest distinct errors about replication.
func (p *pair) diagnosis() string {
	var lines []string
	for _, n := range []*cyrus.Node{p.backend, p.replica} {
		var found []string
		for _, line := range slices.Backward(n.Log()) {
			line = fmt.Sprintf("%.260s", processID.ReplaceAllString(line, ""))
			if len(found) < 10 && syncError.MatchString(line) && !slices.Contains(found, line) {
				found = slices.Insert(found, 0, line)
			}
		}
		lines = append(lines, found...)
	}

	for line := range strings.Lines(p.cluster.Logs(200)) {
		if strings.Contains(line, "on the replica") && len(lines) < 26 {
			lines = append(lines, strings.TrimSpace(line))
		}
	}

	report, _ := p.murderctl("doctor") // it fails if it finds a problem
	return strings.Join(append(lines, "doctor:", report), "\n")
}

// saveEvidence keeps all logs of a failure, because the same script may pass with other timing.
func (p *pair) saveEvidence(played script, failure error) {
	if os.Getenv("MURDER_EVIDENCE") == "" {
		return
	}
	dir := filepath.Join(os.Getenv("MURDER_EVIDENCE"), strings.Split(p.t.Name(), "/")[1])
	must(p.t, os.MkdirAll(dir, 0o750))

	files := map[string][]string{"failure": {failure.Error()}, "script": played, "responses": p.trace,
		"backend": p.backend.Log(), "replica": p.replica.Log(), "sync-watch": {p.backend.SyncWatchLog()}, "cluster": {p.cluster.Logs(10_000)}}
	for name, lines := range files {
		must(p.t, os.WriteFile(filepath.Join(dir, name+".txt"), []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	}
}
