package upgrade

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/auth/authtest"
	"murder/test/kit/harness"
	"murder/test/kit/ledger"
	"murder/test/kit/mupdateline"
	"murder/test/kit/safety"
)

var update = flag.Bool("update", false, "write the missing fixture, with this tree's programs")

// fixtures are the archives in testdata. Each is written shortly before its release, so it is named after the version.
// Those up to 0.6.0 were written afterwards, and are named after the commit.
var fixtures = []fixture{{"a6fdcfc", 2}, {"88a2aeb", 3}, {"3d11829", 4}, {"94a61242", 5}, {"f9204268", 6}, {"850c4fa9", 7}, {"0.7.0", 8}}

type fixture struct {
	name           string
	clusterVersion uint32
}

// readings are the commands that read a fixture, by the name of the file that holds the release's own output.
var readings = map[string]string{
	"log-verify.json":      "node log verify --data-dir c1 -o json",
	"log.json":             "node log show --data-dir c1 --limit 1000000 -o json",
	"backup-verify.json":   "backup verify backup -o json",
	"backup.json":          "backup export backup --format jsonl",
	"snapshot-verify.json": "backup verify snapshot -o json",
	"snapshot.json":        "backup export snapshot --format jsonl",
}

// reservation is the ctl_mboxlist line of a reserved name. A restore skips those.
var reservation = regexp.MustCompile(`(?m)^[^\t\n]+\t3 .*\n`)

// testdata has one archive per release, written by its programs: a coordinator's data directory without its keys, a
// snapshot and a backup. Today's programs read the same content from them, and restore the backup. Unlike the other tests
// of releases, this one needs no Git history.
func TestFixtures(t *testing.T) {
	t.Parallel()
	today, err := harness.Binaries()
	must(t, err)
	if len(fixtures) < len(harness.Releases) {
		t.Error("the latest release has no fixture")
	}

	for _, f := range fixtures {
		t.Run(f.name, func(t *testing.T) {
			path := filepath.Join("testdata", f.name+".zip")
			if _, err := os.Stat(path); *update && errors.Is(err, fs.ErrNotExist) {
				writeFixture(t, today, path)
			}
			archive, err := zip.OpenReader(path)
			must(t, err)
			defer archive.Close()
			dir := t.TempDir()
			must(t, os.CopyFS(dir, archive))
			recorded := func(name string) []byte {
				data, err := fs.ReadFile(archive, name)
				must(t, err)
				return data
			}
			for name, command := range readings {
				covers(t, command, read(t, today, dir, command), recorded(name))
			}

			c := harness.Start(t, harness.Options{Bin: today, Coordinators: 1, Args: []string{"--demo-backends", "0"}})
			_, err = c.Murderctl(t.Context(), "c1", "backup", "restore", filepath.Join(dir, "backup"), "--yes")
			must(t, err)
			restored := filepath.Join(t.TempDir(), "restored")
			_, err = c.Murderctl(t.Context(), "c1", "backup", "save", restored)
			must(t, err)
			want := reservation.ReplaceAll(recorded("backup.txt"), nil)
			if got := read(t, today, dir, "backup export "+restored+" --format ctl_mboxlist"); !bytes.Equal(got, want) {
				t.Errorf(safety.Violation+"restored:\n%.2000s\nwant:\n%.2000s", got, want)
			}

			if f.clusterVersion >= fsm.Version5 {
				checkRestoredState(t, c, dir)
				checkStoredState(t, dir, "snapshot")
				checkStoredState(t, dir, "backup")
			}
			if f.clusterVersion >= fsm.Version6 {
				checkZonesAndSync(t, "restored", readState(t, restored))
				for _, name := range []string{"snapshot", "backup"} {
					v := readState(t, filepath.Join(dir, name))
					checkZonesAndSync(t, name, v)
					checkNodesAndReuses(t, name, v)
				}
			}
			if f.clusterVersion >= fsm.Version7 {
				checkTrace(t, dir)
				for _, name := range []string{"snapshot", "backup"} {
					checkProtection(t, dir, name, readState(t, filepath.Join(dir, name)))
				}
			}
			if f.clusterVersion >= fsm.Version8 {
				checkRepository(t, dir)
				checkWaitingRevocation(t, dir)
				for _, path := range []string{filepath.Join(dir, "snapshot"), filepath.Join(dir, "backup"), restored} {
					name, v := filepath.Base(path), readState(t, path)
					checkCredentials(t, name, v)
					checkPolicy(t, name, v)
					if path != restored { // a restore leaves out settings
						checkSettled(t, name, v)
						checkRestores(t, name, v)
					}
				}
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// read runs a murderctl command in a fixture's directory.
func read(t *testing.T, bin, dir, command string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "murderctl"), strings.Fields(command)...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("murderctl %s: %v: %s", command, err, &stderr)
	}
	return out
}

// covers compares two streams of JSON values. Objects in got may have additional fields.
func covers(t *testing.T, command string, got, want []byte) {
	t.Helper()
	values := func(data []byte) (all []any) {
		for d := json.NewDecoder(bytes.NewReader(data)); ; {
			var v any
			err := d.Decode(&v)
			if errors.Is(err, io.EOF) {
				return all
			}
			must(t, err)
			all = append(all, v)
		}
	}
	g, w := values(got), values(want)
	if len(g) != len(w) || len(w) == 0 {
		t.Fatalf("%s: %d values, the release had %d", command, len(g), len(w))
	}
	for i := range w {
		if !includes(g[i], w[i]) {
			t.Fatalf("%s: got %v, the release had %v", command, g[i], w[i])
		}
	}
}

func includes(got, want any) bool {
	switch w := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		for key, value := range w {
			ok = ok && includes(g[key], value)
		}
		return ok
	case []any:
		g, ok := got.([]any)
		return ok && slices.EqualFunc(g, w, includes)
	}
	return got == want
}

func writeFixture(t *testing.T, bin, path string) {
	dir, issuer := t.TempDir(), authtest.StartIssuer(t)
	c, active, lone := startSwitchedOver(t, harness.Options{Bin: bin, Args: append(mailBackupArgs(t, dir), "--set", "node.zone="+nodeZone,
		"--set", "f1/users.oidc.test.issuer="+issuer.URL, "--set", `f1/users.oidc.test.audience=["imap"]`,
		"--set", "cluster.snapshot_interval=200ms", "--set", "cluster.snapshot_threshold=32")})
	recordZonesAndSync(t, c, active)
	recordTrace(t, c, dir)
	recordCredentials(t, c, issuer)
	recordRestores(t, c, lone)
	recordNames(t, c, lone)
	recordReuses(t, c, active)
	recordProtection(t, c, dir)
	recordState(t, c, dir)

	for _, session := range [][][]string{
		{
			{"ACTIVATE", "example.org!user.jane^doe.Entw&APw-rfe", "one.example.org!default", "jane.doe@example.org\tlrswipkxtecdan\t-anyone\tp\t"},
			{"RESERVE", "user.reserved", "one.example.org!default"},
			{"ACTIVATE", "user.moving", "one.example.org!default", "moving\tlrs\t"},
			{"DEACTIVATE", "user.moving", "one.example.org!default"},
		},
		{{"ACTIVATE", "shared.news", "two.example.org!archive", "anyone\tlrs\t"}},
	} {
		m, err := mupdateline.Login(c.Addr("c1", "mupdate"), user, pass)
		must(t, err)
		defer m.Close()
		for _, command := range session {
			_, err := m.Do(command[0], command[1:]...)
			must(t, err)
		}
	}
	l := ledger.Start(writers, c.Addrs("mupdate"), user, pass)
	l.Pace(patience / 1000) // keeps the fixture small
	var snapshots []string
	for len(snapshots) == 0 || strings.Contains(slices.Max(snapshots), ".tmp") {
		goOn(t, l, 100)
		snapshots, _ = filepath.Glob(filepath.Join(c.Dir, "c1", "data", "raft", "snapshots", "*", "state.bin"))
	}
	l.Stop()
	_, err := c.Murderctl(t.Context(), "c1", "backup", "save", filepath.Join(dir, "backup"))
	must(t, err)
	for _, id := range c.Coordinators() {
		must(t, c.Stop(id))
	}
	recordWaitingRevocation(t, c, dir)
	must(t, os.CopyFS(filepath.Join(dir, "c1", "raft"), os.DirFS(filepath.Join(c.Dir, "c1", "data", "raft"))))
	snapshots, _ = filepath.Glob(filepath.Join(dir, "c1", "raft", "snapshots", "*", "state.bin"))
	must(t, os.Link(slices.Max(snapshots), filepath.Join(dir, "snapshot")))
	for name, command := range readings {
		must(t, os.WriteFile(filepath.Join(dir, name), read(t, bin, dir, command), 0o644))
	}
	must(t, os.WriteFile(filepath.Join(dir, "backup.txt"), read(t, bin, dir, "backup export backup --format ctl_mboxlist"), 0o644))

	var data bytes.Buffer
	archive := zip.NewWriter(&data)
	must(t, errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), os.MkdirAll("testdata", 0o755)))
	must(t, os.WriteFile(path, data.Bytes(), 0o644))
}
