package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	transferAlarm    = 15 * time.Minute // of leadership
	unconfirmedAlarm = 24 * time.Hour
	lagAlarm         = 1000 // entries
	certAlarm        = 14 * 24 * time.Hour
	maxFindings      = 20 // of one kind; the rest is counted

	noSpareVoter = "no-spare" // a verdict

	replaceServerPage = "docs/runbooks/failover.md#replace-a-lost-server"
	hidesOtherCopy    = "check that it has the mail, because the other copy becomes unreachable"
	joinAnew          = "stop murderd, empty its data directory, start it and join again"
)

// Findings lists what needs a human, as this node sees it: in the map, in the cluster, and in what
// the other nodes say of themselves.
func (o *Operator) Findings(ctx context.Context) []admin.Finding {
	f := finder{now: o.now()}
	var outages, settings []admin.Finding
	var survey sync.WaitGroup
	survey.Go(func() { outages = o.Outages(ctx) })
	if o.Settings != nil {
		survey.Go(func() { settings = o.Settings(ctx) })
	}
	s := o.node.Status(ctx)
	survey.Wait()
	f.hasMailBackups = len(s.MailBackups()) > 0
	f.cluster(s)
	if s.ClusterID != "" {
		f.records(o.node.State())
	}
	f.list = slices.Concat(f.list, outages, settings, ofNodes(s.Nodes, outages))
	if s.ClusterID != "" && s.Refused == "" {
		f.list = siteOf(s, o.node.State()).withImpacts(f.list)
		if o.MailBackups != nil {
			f.list = append(f.list, o.MailBackups(s)...)
		}
	}
	if f.list == nil {
		f.list = []admin.Finding{}
	}
	rank(f.list)
	return f.list
}

// ofNodes returns the nodes' own findings. What several report is listed once, and an outage not again.
func ofNodes(nodes []admin.NodeStatus, outages []admin.Finding) (list []admin.Finding) {
	var reporters [][]string
	seen := make(map[[5]string]int)
	for _, m := range nodes {
		for _, own := range m.Findings {
			if advice := admin.FilesAdvice(own.Detail); advice != "" { // whatever failed, it is not the cause
				own.Advise(admin.Do(advice))
			}
			// Of the findings about backends, only outages have a beginning.
			if own.Kind == "backend" && !own.Since.IsZero() && slices.ContainsFunc(outages, func(f admin.Finding) bool { return f.Subject == own.Subject }) {
				continue
			}
			own.Outage = false           // one node cannot know that
			if m.Role != "coordinator" { // or an intruder there could add commands to an outage
				own.PartOf = ""
			}
			key := [5]string{own.Level, own.Kind, own.Subject, own.Detail, own.Next}
			at, ok := seen[key]
			if !ok {
				at, seen[key] = len(list), len(list)
				list, reporters = append(list, own), append(reporters, nil)
			}
			// The leader's name would read as the host of the disk.
			aboutBackend := own.Kind == "capacity" && m.Role == "coordinator"
			if !aboutBackend && !slices.Contains(reporters[at], m.ID) {
				reporters[at] = append(reporters[at], m.ID)
			}
		}
	}
	for i := range list {
		if len(reporters[i]) > 0 {
			list[i].Detail = "on " + admin.Few(reporters[i]) + ": " + list[i].Detail
			nameReporters(&list[i], reporters[i])
		}
	}
	return list
}

func nameReporters(f *admin.Finding, nodes []string) {
	steps := slices.Clone(f.Steps)
	for i := range steps {
		if steps[i].Host == admin.Reporter {
			steps[i].Host = admin.Few(nodes)
		}
	}
	if len(steps) > 0 {
		f.Advise(steps...)
	}
}

type finder struct {
	list []admin.Finding
	now  time.Time

	hasMailBackups bool
}

func (f *finder) problem(kind, subject string, d admin.Diagnosis, format string, args ...any) {
	f.list = append(f.list, admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: subject, Diagnosis: d, Detail: fmt.Sprintf(format, args...)})
}

func (f *finder) notice(kind, subject string, d admin.Diagnosis, format string, args ...any) {
	f.list = append(f.list, admin.Finding{Level: admin.LevelNotice, Kind: kind, Subject: subject, Diagnosis: d, Detail: fmt.Sprintf(format, args...)})
}

func (f *finder) cluster(s admin.Status) {
	if s.ClusterID == "" {
		f.problem("node", s.Node,
			admin.Diagnose("not-joined", s.Node+" is not a member of a cluster yet",
				admin.Run("murderctl cluster join TOKEN").On(s.Node)),
			"has not joined a cluster yet")
		f.urgent()
		return
	}
	if s.Refused != "" { // what it has to say of the others would mislead
		f.problem("node", s.Node,
			admin.Diagnose("refused", "The cluster refuses node "+s.Node, admin.Do(joinAnew).On(s.Node)),
			"the cluster refuses it: %s", s.Refused)
		f.urgent()
		return
	}
	var coming []string
	for _, m := range s.Nodes {
		if m.AwaitsVote && m.Error == "" {
			coming = append(coming, m.ID)
		}
	}
	switch {
	case s.VotersUp < s.Quorum:
		f.problem("quorum", "",
			admin.Diagnose("lost", "The cluster has lost its quorum", quorumSteps(s)...),
			"%d of %d voters respond and %d are needed: the map cannot be changed", s.VotersUp, s.Voters, s.Quorum)
		f.urgent()
	case s.Leader == "":
		f.problem("quorum", "",
			admin.Diagnose("no-leader", "The cluster has no leader", admin.Run("murderctl node list")),
			"no leader is known")
		f.urgent()
	case len(coming) > 0 && s.VotersUp == s.Voters:
		f.notice("quorum", "",
			admin.Diagnose("joining", "A new coordinator does not vote yet",
				admin.Run("murderctl wait --for voters --timeout 1m")),
			"joined and will vote in a few seconds: %s; until then the number of voters is %d", strings.Join(coming, ", "), s.Voters)
	case s.Voters == 1:
		f.problem("quorum", "",
			admin.Diagnose("one-voter", "The cluster has only one voting coordinator",
				admin.Run("murderctl cluster token create --role coordinator --uses 2")),
			"only one coordinator votes: if it fails, the map is lost")
	case s.VotersUp == s.Quorum:
		f.problem("quorum", "",
			admin.Diagnose(noSpareVoter, "Folder changes stop if a coordinator fails",
				admin.Run("murderctl node list")),
			"%d of %d voters respond: one more failure stops folder changes", s.VotersUp, s.Voters)
	}
	f.missingVoters(s)
	if s.Unbacked() {
		f.notice("backup", "",
			admin.Diagnose("unscheduled", "No backups are scheduled",
				admin.Do("set backup.dir on a coordinator, unless you run murderctl backup save regularly")),
			"no node has scheduled backups of the map")
	}
	f.keys(s.Keys)
	f.clocks(s.Nodes)
	f.zones(s)
	versions := map[string][]string{}
	for _, m := range s.Nodes {
		f.member(m, s)
		if m.Version != "" {
			versions[m.Version] = append(versions[m.Version], m.ID)
		}
	}
	if len(versions) > 1 {
		var parts []string
		for v, ids := range versions {
			parts = append(parts, v+" on "+strings.Join(ids, ", "))
		}
		slices.Sort(parts)
		f.notice("version", "",
			admin.Diagnose("mixed", "The nodes run different versions", admin.Run("murderctl node list")),
			"the nodes run different versions: %s", strings.Join(parts, "; "))
	}
}

func (f *finder) member(m admin.NodeStatus, s admin.Status) {
	if m.StalledSeconds > 0 {
		f.problem("stalled", m.ID,
			admin.Diagnose("stalled", "The copy of the map on "+m.ID+" has stalled",
				admin.Do("wait").When("if it is receiving a snapshot"),
				admin.Do("check that the leader can connect to "+m.Address).When("otherwise"),
				admin.Do("check the log and the free disk space, and restart murderd").On(m.ID)),
			"its map is behind the leader's and has not advanced for %d s", m.StalledSeconds)
	}
	if m.Error != "" {
		f.unreachable(m, s.VotersUp >= s.Quorum)
		return
	}

	inspect := admin.Run(admin.Suggest("node status", m.ID))
	switch {
	case m.Refused != "":
		f.problem("node", m.ID,
			admin.Diagnose("refused", "The cluster refuses node "+m.ID, admin.Do(joinAnew).On(m.ID)),
			"the cluster refuses it: %s", m.Refused)
	case m.Diverged:
		f.problem("node", m.ID,
			admin.Diagnose("diverged", "The copy of the map on "+m.ID+" is wrong",
				admin.Do("stop it, because its memory or disk may be faulty").On(m.ID).Run("systemctl stop murderd"),
				admin.Run(admin.Suggest("node remove", m.ID)),
				admin.Do("empty its data directory, and join it again").On(m.ID)),
			"its copy of the map differs from that of a majority of the voters")
	case m.Disputed:
		f.problem("node", m.ID,
			admin.Diagnose("disputed", "The copy of the map on "+m.ID+" is in doubt",
				admin.Do("start all voters"), admin.Run("murderctl cluster verify")),
			"its copy of the map differs from the leader's, and it is not known which is correct")
	case !m.Synced:
		f.problem("node", m.ID,
			admin.Diagnose("loading", "Node "+m.ID+" is loading the map", inspect),
			"has no complete copy of the map yet")
	case m.Lag > lagAlarm:
		f.problem("node", m.ID,
			admin.Diagnose("behind", "Node "+m.ID+" is behind", inspect),
			"is %d entries behind", m.Lag)
	}
	if left := m.CertExpires.Sub(f.now); !m.CertExpires.IsZero() && left < certAlarm {
		f.problem("certificate", m.ID,
			admin.Diagnose("not-renewed", "The certificate of node "+m.ID+" expires soon", inspect),
			"its node certificate expires in %d days and was not renewed", int(left.Hours()/24))
	}
	if m.MaxCluster != 0 && m.MaxCluster < s.Version {
		f.problem("version", m.ID,
			admin.Diagnose("too-old", "Node "+m.ID+" runs an incompatible version",
				admin.Do("install a newer murderd").On(m.ID)),
			"supports cluster version %d, but the cluster is at %d", m.MaxCluster, s.Version)
	}
	if m.State == "draining" || m.Draining {
		f.notice("node", m.ID,
			admin.Diagnose("draining", "Node "+m.ID+" is out of service", inspect),
			"is draining: it accepts no clients")
	}
}

// unreachable advises a removal only with a quorum. Without one it fails, and the recovery may need that node's data.
func (f *finder) unreachable(m admin.NodeStatus, hasQuorum bool) {
	remove := admin.Run(admin.Suggest("node remove", m.ID))
	if m.Refused != "" {
		d := admin.Diagnose("refused", "The cluster refuses node "+m.ID, admin.Do("keep its data directory, and restore the quorum first"))
		if hasQuorum {
			d.Advise(remove, admin.Do("empty its data directory and join it again").On(m.ID))
		}
		f.problem("node", m.ID, d, "the cluster refuses it: %s", m.Refused)
		return
	}

	role := cmp.Or(m.Role, "node")
	d := admin.Diagnose(admin.VerdictDown, strings.ToUpper(role[:1])+role[1:]+" "+m.ID+" is down", checkDaemon(m.ID))
	if hasQuorum && m.Role == "agent" { // blameHosts corrects this if it knows the agent's backend
		d.Advise(checkDaemon(m.ID), admin.See(replaceServerPage).
			When("if a pair's machine is lost"), remove.When("if none replaces it"))
	} else if hasQuorum {
		d.Advise(checkDaemon(m.ID), remove.When("if it is permanently lost"))
	}
	f.problem("node", m.ID, d, "does not respond: %s", admin.BriefError(m.Error))
}

func checkDaemon(node string) admin.Step { return admin.Run("systemctl status murderd").On(node) }

func quorumSteps(s admin.Status) []admin.Step {
	if advice := s.MovedAdvice(); advice != "" {
		return []admin.Step{admin.Do(advice)}
	}
	return []admin.Step{admin.Do("start the other coordinators"),
		admin.Do("use murderd recover").See("docs/runbooks/recovery.md#the-quorum-is-lost-permanently").
			When("if they are permanently lost")}
}

// keepCopyOn is the step that makes one backend the holder of a mailbox.
func keepCopyOn(server mbox.Server, name mbox.Name) admin.Step {
	return admin.Do(hidesOtherCopy).Run(admin.Suggest("mailbox resolve", name, "--holder", admin.ShellWord(server))).
		When("to use the copy on " + string(server))
}

// few reports the first rows of a kind, and how many there are of the others.
func (f *finder) few(kind string, next admin.Step, total int) {
	if more := total - maxFindings; more > 0 {
		f.problem(kind, "",
			admin.Diagnose("more", "Further findings: "+kind, next),
			"and %d more", more)
		f.list[len(f.list)-1].Mailboxes = more
	}
}

func (f *finder) records(v *fsm.View) {
	f.missing(v)
	f.losses(v)
	total := 0
	for c := range v.Conflicts {
		if total++; total <= maxFindings {
			lacks := ""
			if e, _ := v.Get(c.Name); e.Missing {
				lacks = ", which lacks it"
			}
			f.problem("conflict", string(c.Name),
				admin.Diagnose("claimed", string(c.Name)+" is claimed by two backends",
					keepCopyOn(c.Holder, c.Name), keepCopyOn(c.Claimant, c.Name)),
				"held by %s%s, claimed %s by %s", c.Holder, lacks, admin.Count(c.Count, "time"), c.Claimant)
		}
	}
	f.few("conflict", admin.Run("murderctl mailbox conflicts"), total)
	total = 0
	for c := range v.CutRenames {
		if total++; total <= maxFindings {
			t, _ := v.Tombstone(c.Name)
			f.problem("cut-rename", string(c.Name),
				admin.Diagnose("interrupted", string(c.Name)+" may be lost in an interrupted rename",
					admin.Run(admin.Suggest("mailbox restore-record", c.Name)).When("if it is still there"),
					admin.Run(admin.Suggest("mailbox resolve", c.Name, "--deleted")).
						When("if it was meant to be deleted")),
				"was deleted on %s by a session that was interrupted; if it was being renamed, the mailbox is still there", t.Location)
		}
	}
	f.few("cut-rename", admin.Do("resolve the listed ones to see the next"), total)
	f.transfers(v)
	f.unconfirmed(v)
}

func (f *finder) transfers(v *fsm.View) {
	total := 0
	for h := range v.Holds {
		r := reservationOf(v, h)
		age := time.Duration(r.AgeSeconds) * time.Second
		if !h.Transfer || age < transferAlarm && !h.SourceDropped {
			continue
		}
		if total++; total > maxFindings {
			continue
		}
		// An XFER does not tell MUPDATE its destination in advance.
		finish := admin.Do(hidesOtherCopy).Run(admin.Suggest("mailbox resolve", h.Name, "--holder BACKEND")).
			When("to use the copy on the move's destination")
		if h.SourceDropped {
			f.problem("transfer", r.Name,
				admin.Diagnose("source-dropped", "The move of "+r.Name+" is stuck", finish),
				"%s dropped its copy in the middle of a move: mail for it is deferred", h.Location.Server())
		} else {
			f.problem("transfer", r.Name,
				admin.Diagnose("stuck", "The move of "+r.Name+" is stuck", admin.Do("wait").When("if the XFER still runs"),
					keepCopyOn(h.Location.Server(), h.Name),
					finish),
				"has been moving from %s for %v: mail for it is deferred", h.Location.Server(), age)
		}
	}
	f.few("transfer", admin.Run("murderctl mailbox reservations"), total)
}

// unconfirmed finds records whose last change may have been made in vain: the backend did not hear of
// its success, and then undoes what it did.
func (f *finder) unconfirmed(v *fsm.View) {
	last := map[mbox.Name]fsm.Event{} // of the names whose last event is this one
	for e := range eventsOf(v) {
		if e.Kind == fsm.EventUnconfirmed {
			last[e.Name] = e
		} else if e.Kind != fsm.EventConflict { // what others wanted changes nothing
			delete(last, e.Name)
		}
	}
	var names []mbox.Name
	for name, e := range last {
		have, ok := v.Get(name)
		if ok && have.State == mbox.Active && f.now.Sub(time.Unix(e.At, 0)) < unconfirmedAlarm {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for i, name := range names {
		if i == maxFindings {
			break
		}
		e := last[name]
		f.problem("unconfirmed", string(name),
			admin.Diagnose("disconnected", string(name)+" may not exist on its backend",
				admin.Do("look for the mailbox").On(string(e.Location.Server())),
				admin.Run(admin.Suggest("mailbox remove-record", name)).When("if it is not there")),
			"%s disconnected before it received confirmation of the record at %s, and may have rolled back its part", e.Identity, e.Location)
	}
	f.few("unconfirmed", admin.Do("resolve the listed ones to see the next"), len(names))
}

func eventsOf(v *fsm.View) func(func(fsm.Event) bool) {
	return func(yield func(fsm.Event) bool) { v.Events(0, yield) }
}
