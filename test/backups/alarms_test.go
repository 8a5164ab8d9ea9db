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

	"murder/cluster/admin"
	"murder/internal/mailrepo"
	"murder/test/cyrus"
	"murder/test/kit/wait"
)

// alarms returns doctor's findings about mail backups, as "VERDICT SUBJECT".
func (s *site) alarms(t *testing.T) (list []string) {
	t.Helper()
	var found []admin.Finding
	out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json") // it exits with 1 for a problem
	if err := json.Unmarshal(out, &found); err != nil {
		return []string{"no response"}
	}

	for _, f := range found {
		if f.Kind == "mail-backup" {
			list = append(list, f.Verdict+" "+f.Subject)
		}
	}
	slices.Sort(list)
	return list
}

func (s *site) awaitAlarms(t *testing.T, want ...string) {
	t.Helper()
	var last []string
	wait.Until(t, patience, fmt.Sprintf("doctor reports %q", want), func() bool {
		if got := s.alarms(t); !slices.Equal(got, last) {
			last = got
			t.Logf("doctor: %q", got)
		}
		return slices.Equal(last, want)
	})
}

// metric reads one of the metrics murder_mail_backup_* at the node that commands go to.
func (s *site) metric(t *testing.T, name string) float64 {
	t.Helper()
	value, found := must[map[string]float64](t)(s.Metrics(t.Context(), s.at))["murder_mail_backup_"+name]
	if !found {
		t.Fatalf("%s lacks the metric %s", s.at, name)
	}
	return value
}

// isOld evaluates the expression of the alert MurderMailBackupOld.
func (s *site) isOld(t *testing.T, n *cyrus.Node, backupNode string) bool {
	t.Helper()
	labels := fmt.Sprintf("{backend=%q,backup_node=%q}", n.Server, backupNode)
	return s.metric(t, "age_seconds"+labels) > 2*s.metric(t, "interval_seconds"+labels)
}

func TestStoppedBackupsAreNoticed(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Coordinators: 3, BackupNodes: []string{"c3"}, Settings: []string{"backup.mail.every=8s"}})
	s.create(t, s.be1, "u1")
	s.create(t, s.be2, "u2")
	s.AwaitOutput(t, "c1", "status", "c3: 2 accounts, up to") // by the schedule alone
	s.awaitAlarms(t)

	noError(t, s.be2.Stop())
	s.awaitAlarms(t, "incomplete "+s.be2.Server, "late "+s.be2.Server)
	incomplete := s.metric(t, fmt.Sprintf(`incomplete_accounts{backend=%q,backup_node="c3"}`, s.be2.Server))
	if !s.isOld(t, s.be2, "c3") || incomplete != 1 {
		t.Errorf("the alerts do not fire for an unreachable backend; %v accounts are incomplete", incomplete)
	}
	wantText(t, s.fails(t, "backup", "mail", "run"), "user.u2", "1 incomplete")
	t.Log(s.fails(t, "doctor"))
	noError(t, s.be2.Start())
	s.awaitAlarms(t)

	noError(t, s.Kill("c3"))
	s.awaitAlarms(t, "down c3", "late "+s.be1.Server, "late "+s.be2.Server)
	if !s.isOld(t, s.be1, "c3") {
		t.Error("the alert does not fire for a dead backup node")
	}
	s.AwaitOutput(t, "f1", "doctor -o nagios", "the backup node does not respond")
	s.AwaitOutput(t, "f1", "user status u1", "the backup node c3 does not respond")
	t.Log(s.fails(t, "status", "-o", "wide"))
	noError(t, s.Start("c3"))
	s.awaitAlarms(t)
}

func (s *site) packOf(t *testing.T, user string) string {
	t.Helper()
	entries := must[[]mailrepo.Entry](t)(s.open(t).History(t.Context(), func(e mailrepo.Entry) bool { return string(e.Name) == "user."+user }))
	return must[[]string](t)(filepath.Glob(filepath.Join(s.repository, "accounts", entries[0].ID, "*.mail.tar.zst.age")))[0]
}

func TestCorruptBackupsAreNamedAndRepaired(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{})
	for _, name := range []string{"u1", "u2", "u3"} {
		s.create(t, s.be1, name)
	}
	s.backUp(t)
	wantText(t, s.ctl(t, "backup", "mail", "verify"), "verified 3 backups, found 0 faults")

	flipped := s.packOf(t, "u1")
	data := must[[]byte](t)(os.ReadFile(flipped))
	data[len(data)/2] ^= 1
	noError(t, os.WriteFile(flipped, data, 0o600))
	noError(t, os.Remove(s.packOf(t, "u2")))

	wantText(t, s.fails(t, append([]string{"backup", "mail", "verify"}, s.direct()...)...), "user.u1", "user.u2")
	s.awaitAlarms(t)
	out := s.fails(t, "backup", "mail", "verify")
	t.Log(out)
	if wantText(t, out, "user.u1", filepath.Base(flipped), "user.u2"); strings.Contains(out, "user.u3") {
		t.Error("an intact account is named")
	}
	s.ctl(t, "backup", "mail", "verify", "u3")
	wantText(t, s.fails(t, "doctor"), "verification found 2 faults", "user.u1, user.u2")
	if faults := s.metric(t, `faults{backup_node="c1"}`); faults != 2 {
		t.Errorf("the metric has %v faults", faults)
	}

	if run := s.backUp(t); run.Fetched == 0 {
		t.Errorf("the run has stored nothing again: %+v", run)
	}
	wantText(t, s.ctl(t, "backup", "mail", "verify"), "verified 3 backups, found 0 faults")
	s.awaitAlarms(t)

	// The runs themselves verify in rotation.
	noError(t, os.Remove(s.packOf(t, "u3")))
	for i := 0; !slices.Contains(s.alarms(t), "corrupt c1"); i++ {
		if i == 3 {
			t.Fatal("three runs have not found the absent object")
		}
		s.backUp(t)
	}
}
