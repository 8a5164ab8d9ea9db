package mailbackup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

const guide = "docs/guides/backups.md"

// standing is how one repository covers one backend. Node is empty if none does.
type standing struct {
	admin.MailBackupResult
	node  string
	every time.Duration
}

// standings covers the backends that have mailboxes. A backend that no run has seen yet ages from the newest run.
func standings(v *fsm.View, all []admin.MailBackup) (list []standing) {
	if len(all) == 0 {
		return nil
	}

	var backends []mbox.Server
	for c := range v.Servers {
		if server := v.MoveEnd(c.Server); !slices.Contains(backends, server) {
			backends = append(backends, server)
		}
	}

	for _, server := range backends {
		covered := len(list)
		for _, b := range all {
			if covers(v, all, b, server) {
				list = append(list, standingOf(v, b, server))
			}
		}
		if len(list) == covered {
			list = append(list, standing{Backend: string(server), Oldest: all[0].Since, every: all[0].Every})
		}
	}
	return list
}

func standingOf(v *fsm.View, b admin.MailBackup, server mbox.Server) standing {
	s := standing{Backend: string(server), node: b.Node, every: b.Every}
	for _, r := range b.Results {
		if v.MoveEnd(mbox.Server(r.Backend)) == server { // the run may be older than a failover
			s.Oldest, s.Incomplete, s.Example = earlier(cmp.Or(s.Oldest, r.Oldest), r.Oldest), s.Incomplete+r.Incomplete, cmp.Or(s.Example, r.Example)
		}
	}
	s.Oldest = cmp.Or(s.Oldest, b.Run, b.Since)
	return s
}

// Findings reports backups that are missing, late, incomplete or corrupt.
func (s *Service) Findings(status admin.Status) []admin.Finding {
	return findings(s.host.State(), status, s.host.Now())
}

func findings(v *fsm.View, status admin.Status, now time.Time) (list []admin.Finding) {
	add := func(level, subject string, d admin.Diagnosis, format string, args ...any) {
		list = append(list, admin.Finding{Level: level, Kind: "mail-backup", Subject: subject, Diagnosis: d, Detail: fmt.Sprintf(format, args...)})
	}
	all := status.MailBackups()
	if len(all) == 0 && status.Leader != "" {
		add(admin.LevelNotice, "", admin.Diagnose("unconfigured", "The mail is not backed up",
			admin.Do("set backup.mail.repository on a coordinator, unless you back up the backends in another way").See(guide)),
			"no node backs up the mail")
	}

	for _, b := range all {
		switch n, member := status.Member(b.Node); {
		case !member || n.Error != "":
			add(admin.LevelProblem, b.Node, admin.Diagnose(admin.VerdictDown, "The backup node "+b.Node+" is down",
				admin.Run("systemctl start murderd").On(b.Node),
				admin.Do("give another coordinator its [backup.mail] and key").When("if it is permanently lost"),
				admin.Run("murderctl backup mail init --take-over").On("that coordinator")),
				"the backup node does not respond, so nothing is saved to %s", b.Repository)
		case b.Error != "": // no run is advised: in a rebuilt cluster it would let the backups expire
			add(admin.LevelProblem, b.Node, admin.Diagnose("failing", "Mail backups on "+b.Node+" are failing",
				admin.Do("correct the cause; the node retries automatically")),
				"%s", b.Error)
		}
		if b.Corrupt > 0 {
			add(admin.LevelProblem, b.Node, admin.Diagnose("corrupt", "Mail backups on "+b.Node+" are corrupt",
				admin.Do("check the storage, and save that mail again").Run("murderctl backup mail run"), admin.Run("murderctl backup mail verify --all")),
				"verification found %s in %s, in the backups of %s", admin.Count(b.Corrupt, "fault"), b.Repository, admin.Few(b.CorruptNames))
		}
		if b.Unversioned {
			add(admin.LevelNotice, b.Node, admin.Diagnose("unversioned", "The bucket for mail backups has no versioning",
				admin.Do("enable versioning").See(guide)),
				"%s has no versioning, so an intruder on %s can destroy the backups", b.Repository, b.Node)
		}
	}

	for _, s := range standings(v, all) {
		again := admin.Run(admin.Suggest("backup mail run --backend", s.Backend))
		switch age := now.Sub(s.Oldest); {
		case s.node == "":
			add(admin.LevelProblem, s.Backend, admin.Diagnose("uncovered", "The mail on "+s.Backend+" is not backed up",
				admin.Do("add it to backup.mail.backends on a backup node, and reload").Run("systemctl reload murderd")),
				"no backup node covers this backend")
		case age > 2*s.every:
			add(admin.LevelProblem, s.Backend, admin.Diagnose("late", "The mail backup of "+s.Backend+" is late", again),
				"has accounts that %s has not saved for %s", s.node, admin.Age(age))
		}
		if s.Incomplete > 0 {
			add(admin.LevelProblem, s.Backend, admin.Diagnose("incomplete", "The mail backup of "+s.Backend+" is incomplete",
				admin.Do("list what is unreadable").Run(again.Command), admin.See("docs/runbooks/alerts.md#murdermailbackupincomplete")),
				"%s could not read all mail of %s (%s)", s.node, admin.Count(s.Incomplete, "account"), cmp.Or(s.Example, "see the next run"))
		}
	}
	return list
}

var (
	backendLabels = []string{"backend", "backup_node"}
	ageMetric     = prometheus.NewDesc("murder_mail_backup_age_seconds",
		"Longest time for which an account of a backend has not been saved. backup_node is empty if none covers it. On coordinators.", backendLabels, nil)
	intervalMetric = prometheus.NewDesc("murder_mail_backup_interval_seconds",
		"The backup node's backup.mail.every. On coordinators.", backendLabels, nil)
	incompleteMetric = prometheus.NewDesc("murder_mail_backup_incomplete_accounts",
		"Accounts with mail that the last run could not read. On coordinators.", backendLabels, nil)
	faultsMetric = prometheus.NewDesc("murder_mail_backup_faults",
		"Corrupt or absent objects that verification has found, counted for each affected account. On coordinators.", []string{"backup_node"}, nil)
)

// collector runs on every coordinator, so that the alerts also fire when a backup node is dead.
type collector struct{ s *Service }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{ageMetric, intervalMetric, incompleteMetric, faultsMetric} {
		ch <- d
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		if m, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...); err == nil { // a server's name may not be UTF-8
			ch <- m
		}
	}

	all := c.s.records()
	for _, b := range all {
		gauge(faultsMetric, float64(b.Corrupt), b.Node)
	}
	for _, s := range standings(c.s.host.State(), all) {
		gauge(ageMetric, c.s.host.Now().Sub(s.Oldest).Seconds(), s.Backend, s.node)
		gauge(intervalMetric, s.every.Seconds(), s.Backend, s.node)
		gauge(incompleteMetric, float64(s.Incomplete), s.Backend, s.node)
	}
}
