package capacity

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/hostcall"
	"murder/internal/mbox"
)

// deploy/prometheus/murder.rules.yml has the same thresholds.
const (
	warnPercent, urgentPercent = 90, 97
	warnDays, urgentDays       = 30, 2
	warnProcessesPercent       = 80

	kind = "capacity"
	page = "docs/guides/moving.md#a-backend-is-filling-up"
)

func total(u hostcall.Usage) uint64 { return u.Used + u.Free }

func percent(u hostcall.Usage) int { return int(100 * float64(u.Used) / float64(max(total(u), 1))) }

func (d directory) nearlyFull() bool { return max(percent(d.Bytes), percent(d.Inodes)) >= warnPercent }

// fileSystems groups the directories by their device.
func (srv server) fileSystems() (groups [][]directory) {
	for _, d := range srv.dirs {
		i := slices.IndexFunc(groups, func(g []directory) bool { return g[0].Device == d.Device })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], d)
	}
	return groups
}

func describe(group []directory, at time.Time) admin.FileSystem {
	d := group[0]
	fs := admin.FileSystem{Path: d.Path, Disk: admin.Disk{FreeBytes: d.Bytes.Free, TotalBytes: total(d.Bytes), At: at}, InodesPercent: percent(d.Inodes)}
	for _, member := range group {
		fs.Options = append(fs.Options, member.Option)
		if member.daysLeft != nil { // a new directory has no samples yet
			fs.DaysLeft = member.daysLeft
		}
	}

	reaches := func(percent int, days float64) bool {
		return max(fs.UsedPercent(), fs.InodesPercent) >= percent || fs.DaysLeft != nil && *fs.DaysLeft < days
	}
	if reaches(urgentPercent, urgentDays) {
		fs.Urgency = admin.UrgencyNow
	} else if reaches(warnPercent, warnDays) {
		fs.Urgency = admin.UrgencyToday
	}
	return fs
}

func (s site) findings() (list []admin.Finding) {
	report := s.report()
	for _, name := range slices.Sorted(maps.Keys(s)) {
		primary := s[name].primary
		for _, fs := range report[name].FileSystems {
			if fs.Urgency != "" {
				list = append(list, fillingUp(name, primary, fs))
			}
		}
		if s.tooSmall(name) {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: string(name),
				Detail: fmt.Sprintf("its partitions hold %s, but %s is in use on those of %s", admin.Size(total(s[name].spool())), admin.Size(s[primary].spool().Used), primary),
				Impact: "Replication stops when it is full, and new mail then has one copy or is deferred.",
				Diagnosis: admin.Diagnose("replica-too-small", fmt.Sprintf("Replica %s is too small for the mail of %s", name, primary),
					admin.Do("enlarge its partitions").On(string(name)).See("docs/reference/replication.md#disk-space-of-a-replica"), moveOff(primary))})
		}
		for _, p := range report[name].Processes {
			if 100*p.Needed >= warnProcessesPercent*p.Limit {
				list = append(list, fewProcesses(name, primary, p))
			}
		}
	}
	return list
}

// moveOff only shows a plan, as do the other commands here.
func moveOff(backend mbox.Server) admin.Step {
	return admin.Run("murderctl move user USER --to BACKEND").When("to move a user off " + string(backend))
}

func fillingUp(name, primary mbox.Server, fs admin.FileSystem) admin.Finding {
	f := admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: string(name), Urgency: fs.Urgency,
		Detail: fs.String(), Impact: "When it is full, Cyrus defers mail and cannot change mailboxes."}
	if fs.Path == "" {
		f.Detail += fmt.Sprintf("; read %s ago, without an agent", admin.Count(int(time.Since(fs.At).Minutes()), "minute"))
	}

	steps := []admin.Step{admin.Do("enlarge that file system, and delete none of Cyrus's files").On(string(name)).See(page)}
	hasMail := slices.ContainsFunc(fs.Options, func(option string) bool { return strings.Contains(option, "partition") })
	switch {
	case primary != "": // a rebalance goes by the backends' disks
		f.Impact = "When it is full, replication stops, and new mail of " + string(primary) + " has one copy or is deferred."
		steps = append(steps, moveOff(primary))
	case hasMail:
		steps = append(steps, admin.Run("murderctl backend rebalance").When("if other backends have space"))
	}
	f.Diagnosis = admin.Diagnose("filling-up", "A disk of "+string(name)+" is filling up", steps...)
	return f
}

func fewProcesses(name, primary mbox.Server, p admin.Processes) admin.Finding {
	f := admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: string(name), Impact: "At the limit, new connections wait, and then fail.",
		Detail: fmt.Sprintf("the frontends have %d %s connections, and its maxchild is %d", p.Needed, p.Service, p.Limit)}
	if primary != "" {
		f.Detail = fmt.Sprintf("a failover of %s would bring %d %s connections, and its maxchild is %d", primary, p.Needed, p.Service, p.Limit)
	}

	steps := []admin.Step{admin.Do("raise maxchild of that service in cyrus.conf, and send SIGHUP to Cyrus's master").On(string(name))}
	if p.Service == "imap" {
		steps = []admin.Step{admin.Run("murderctl backend join --maxchild auto").On(string(name)),
			admin.Do("add memory, or move users to another backend").See(page).When("if that does not raise it")}
	}
	if p.Service == "imap" && primary == "" && p.Needed >= p.Limit {
		f.Urgency = admin.UrgencyNow
	}
	f.Diagnosis = admin.Diagnose("maxchild", fmt.Sprintf("%s is near its limit of %s processes", name, p.Service), steps...)
	return f
}
