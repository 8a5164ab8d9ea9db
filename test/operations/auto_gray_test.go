//go:build cyrus || sim

package operations

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// criticalLimit is how soon doctor must report a backend that serves no user.
const criticalLimit = 30 * time.Second

// degrade starts a fault of a host that keeps running. restore ends it.
func (u *unattendedSite) degrade(st step) {
	n := u.server(st[1])
	if !n.Running() || u.degraded[n.Name] != nil || u.suspended[n.Name] {
		return
	}

	var releases []func()
	switch st[0] {
	case "hang-storage":
		releases = append(releases, n.hangStorage())
		u.unreadable[n.Name] = true
	case "lock-users":
		for user := range strings.SplitSeq(st[2], ",") {
			releases = append(releases, n.lockUser(user))
		}
	case "block-witness":
		releases = append(releases, blockFiles(u.platform.dataDir(n.Name), "witness.json", "witness-test.json"))
	}
	u.degraded[n.Name] = releases
}

func (u *unattendedSite) endDegradation(host string) {
	for _, release := range u.degraded[host] {
		release()
	}
	u.degraded[host], u.unreadable[host] = nil, false
}

// blockFiles makes each replacement of some files fail, also for root.
func blockFiles(dir string, names ...string) (release func()) {
	rename := func(from, to string) {
		if err := os.Rename(from, to); !errors.Is(err, fs.ErrNotExist) {
			must(err)
		}
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		rename(path, path+".saved")
		must(os.MkdirAll(path+"/obstacle", 0o700))
	}

	return func() {
		for _, name := range names {
			path := filepath.Join(dir, name)
			must(os.RemoveAll(path))
			rename(path+".saved", path)
		}
	}
}

func (u *unattendedSite) loseList(n *server) {
	n.endSync()
	n.Kill()
	n.eraseList()
	u.applySysctl(n)
	must(n.Start())
	n.startSync()
}

func (u *unattendedSite) expectCritical(n *server) {
	isUrgent := func(f admin.Finding) bool { return f.Subject == n.Server && f.Urgency == admin.UrgencyNow }
	reported := await(criticalLimit, func() bool {
		findings, _ := query[[]admin.Finding](u.site, "doctor") // the next round tries again
		return slices.ContainsFunc(findings, isUrgent)
	})
	if !reported {
		u.giveUp(untold, "doctor does not report that "+n.Name+" serves no user")
	}
	u.note(n.Name + " is reported")
}

func (s *site) expectFinding(kind string) (found admin.Finding) {
	reported := await(time.Minute, func() bool {
		findings, _ := query[[]admin.Finding](s, "doctor") // the next round tries again
		i := slices.IndexFunc(findings, func(f admin.Finding) bool { return f.Kind == kind })
		if i >= 0 {
			found = findings[i]
		}
		return i >= 0
	})
	if !reported {
		fail(untold, "doctor has no finding of the kind "+kind)
	}
	return found
}

func (u *unattendedSite) awaitStep(step string) {
	if !await(resumeLimit, func() bool {
		return slices.ContainsFunc(u.pairs(), func(p pair) bool { return p.Job != nil && p.Job.Step == step })
	}) {
		u.giveUp(misplaced, "no job reaches the step "+step)
	}
}

// checkOutages fails if a user has had no mail for a minute, and doctor neither names them nor finds something urgent.
func (u *unattendedSite) checkOutages() {
	if user, age := u.mtas.longestOutage(); u.outageLimit > 0 && age > u.outageLimit {
		u.giveUp(unserved, fmt.Sprint(user, " has had none for ", age.Round(time.Second)))
	}

	var user string
	reported := await(stepLimit, func() bool { // mail may be about to flow again
		var age time.Duration
		if user, age = u.mtas.longestOutage(); age < time.Minute {
			return true
		}
		findings, err := query[[]admin.Finding](u.site, "doctor")
		return err != nil || slices.ContainsFunc(findings, func(f admin.Finding) bool { return f.Urgency == admin.UrgencyNow || f.Subject == user })
	})
	if !reported {
		u.giveUp(untold, user+" has had no mail for a minute")
	}
}
