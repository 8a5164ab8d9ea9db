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
	"murder/cluster/replica"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	transferAlarm    = 15 * time.Minute // of leadership
	unconfirmedAlarm = 24 * time.Hour
	lagAlarm         = 1000 // entries
	certAlarm        = 14 * 24 * time.Hour
	maxFindings      = 20 // of one kind; the rest is counted

	joinAnew = "on that host, stop murderd, empty its data directory, start it and join again"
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
	f.cluster(s)
	if s.ClusterID != "" {
		f.records(o.node.State())
	}
	f.list = slices.Concat(f.list, outages, settings, ofNodes(s.Nodes, outages))
	if s.ClusterID != "" && s.Refused == "" {
		f.list = siteOf(s, o.node.State()).withImpacts(f.list)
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
				own.Next = advice
			}
			// Of the findings about backends, only outages have a beginning.
			if own.Kind == "backend" && !own.Since.IsZero() && slices.ContainsFunc(outages, func(f admin.Finding) bool { return f.Subject == own.Subject }) {
				continue
			}
			own.Outage = false // one node cannot know that
			key := [5]string{own.Level, own.Kind, own.Subject, own.Detail, own.Next}
			at, ok := seen[key]
			if !ok {
				at, seen[key] = len(list), len(list)
				list, reporters = append(list, own), append(reporters, nil)
			}
			if !slices.Contains(reporters[at], m.ID) {
				reporters[at] = append(reporters[at], m.ID)
			}
		}
	}
	for i := range list {
		list[i].Detail = "on " + admin.Few(reporters[i]) + ": " + list[i].Detail
	}
	return list
}

type finder struct {
	list []admin.Finding
	now  time.Time
}

func (f *finder) problem(kind, subject, next, format string, args ...any) {
	f.list = append(f.list, admin.Finding{Level: admin.LevelProblem, Kind: kind, Subject: subject, Next: next, Detail: fmt.Sprintf(format, args...)})
}

func (f *finder) notice(kind, subject, next, format string, args ...any) {
	f.list = append(f.list, admin.Finding{Level: admin.LevelNotice, Kind: kind, Subject: subject, Next: next, Detail: fmt.Sprintf(format, args...)})
}

func (f *finder) cluster(s admin.Status) {
	if s.ClusterID == "" {
		f.problem("node", s.Node, "murderctl cluster join TOKEN", "has not joined a cluster yet")
		f.urgent()
		return
	}
	if s.Refused != "" { // what it has to say of the others would mislead
		f.problem("node", s.Node, joinAnew, "the cluster refuses it: %s", s.Refused)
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
		f.problem("quorum", "", cmp.Or(s.MovedAdvice(), "start the other coordinators; if they are permanently lost: murderd recover"),
			"%d of %d voters respond and %d are needed: the map cannot be changed", s.VotersUp, s.Voters, s.Quorum)
		f.urgent()
	case s.Leader == "":
		f.problem("quorum", "", "murderctl node list", "no leader is known")
		f.urgent()
	case len(coming) > 0 && s.VotersUp == s.Voters:
		f.notice("quorum", "", "murderctl wait --for voters --timeout 1m", "joined and will vote in a few seconds: %s; until then the number of voters is %d", strings.Join(coming, ", "), s.Voters)
	case s.Voters == 1:
		f.problem("quorum", "", "murderctl cluster token create --role coordinator --uses 2", "only one coordinator votes: if it fails, the map is lost")
	case s.VotersUp == s.Quorum:
		f.problem("quorum", "", "murderctl node list", "%d of %d voters respond: one more failure stops folder changes", s.VotersUp, s.Voters)
	}
	f.missingVoters(s)
	if s.Unbacked() {
		f.notice("backup", "", "set backup.dir on a coordinator, unless you run murderctl backup save regularly", "no node has scheduled backups of the map")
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
		f.notice("version", "", "murderctl node list", "the nodes run different versions: %s", strings.Join(parts, "; "))
	}
}

func (f *finder) member(m admin.NodeStatus, s admin.Status) {
	if m.StalledSeconds > 0 {
		f.problem("stalled", m.ID, "if it is receiving a snapshot, wait. Otherwise check that the leader can connect to "+m.Address+"; on it: check the log and the free disk space, then restart murderd",
			"its map is behind the leader's and has not advanced for %d s", m.StalledSeconds)
	}
	if m.Error != "" {
		f.unreachable(m, s.VotersUp >= s.Quorum)
		return
	}
	switch {
	case m.Refused != "":
		f.problem("node", m.ID, joinAnew, "the cluster refuses it: %s", m.Refused)
	case m.Diverged:
		f.problem("node", m.ID, replica.DivergedHint, "its copy of the map differs from that of a majority of the voters")
	case m.Disputed:
		f.problem("node", m.ID, "start all voters, then murderctl cluster verify", "its copy of the map differs from the leader's, and it is not known which is correct")
	case !m.Synced:
		f.problem("node", m.ID, "murderctl node status "+m.ID, "has no complete copy of the map yet")
	case m.Lag > lagAlarm:
		f.problem("node", m.ID, "murderctl node status "+m.ID, "is %d entries behind", m.Lag)
	}
	if left := m.CertExpires.Sub(f.now); !m.CertExpires.IsZero() && left < certAlarm {
		f.problem("certificate", m.ID, "murderctl node status "+m.ID, "its node certificate expires in %d days and was not renewed", int(left.Hours()/24))
	}
	if m.MaxCluster != 0 && m.MaxCluster < s.Version {
		f.problem("version", m.ID, "install a newer murderd there", "supports cluster version %d, but the cluster is at %d", m.MaxCluster, s.Version)
	}
	if m.State == "draining" || m.Draining {
		f.notice("node", m.ID, "murderctl node status "+m.ID, "is draining: it accepts no clients")
	}
}

// unreachable advises a removal only with a quorum. Without one it fails, and the recovery may need that node's data.
func (f *finder) unreachable(m admin.NodeStatus, hasQuorum bool) {
	if m.Refused != "" {
		next := "keep its data directory, and restore the quorum first"
		if hasQuorum {
			next = "murderctl node remove " + m.ID + ", then empty its data directory and join it again"
		}
		f.problem("node", m.ID, next, "the cluster refuses it: %s", m.Refused)
		return
	}

	next := "on that host: systemctl status murderd"
	if hasQuorum && m.Role == "agent" {
		next += "; if a pair's machine is lost: docs/runbooks/failover.md#replace-a-lost-server; if none replaces it: murderctl node remove " + m.ID
	} else if hasQuorum {
		next += "; if it is permanently lost: murderctl node remove " + m.ID
	}
	f.problem("node", m.ID, next, "does not respond: %s", admin.BriefError(m.Error))
}

// few reports the first rows of a kind, and how many there are of the others.
func (f *finder) few(kind, next string, total int) {
	if more := total - maxFindings; more > 0 {
		f.problem(kind, "", next, "and %d more", more)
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
			f.problem("conflict", string(c.Name), admin.Suggest("mailbox resolve", c.Name, "--holder BACKEND"),
				"held by %s%s, claimed %s by %s", c.Holder, lacks, admin.Count(c.Count, "time"), c.Claimant)
		}
	}
	f.few("conflict", "murderctl mailbox conflicts", total)
	total = 0
	for c := range v.CutRenames {
		if total++; total <= maxFindings {
			t, _ := v.Tombstone(c.Name)
			f.problem("cut-rename", string(c.Name), admin.Suggest("mailbox restore-record", c.Name)+", or "+admin.Suggest("mailbox resolve", c.Name, "--deleted"),
				"was deleted on %s by a session that was interrupted; if it was being renamed, the mailbox is still there", t.Location)
		}
	}
	f.few("cut-rename", "murderctl mailbox history NAME", total)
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
		next := admin.Suggest("mailbox resolve", h.Name, "--holder BACKEND")
		if h.SourceDropped {
			f.problem("transfer", r.Name, next, "%s dropped its copy in the middle of a move: mail for it is deferred", h.Location.Server())
		} else {
			f.problem("transfer", r.Name, next, "has been moving from %s for %v: mail for it is deferred", h.Location.Server(), age)
		}
	}
	f.few("transfer", "murderctl mailbox reservations", total)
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
		f.problem("unconfirmed", string(name), fmt.Sprintf("check on %s; if it is not there: %s", e.Location.Server(), admin.Suggest("mailbox remove-record", name)),
			"%s disconnected before it received confirmation of the record at %s, and may have rolled back its part", e.Identity, e.Location)
	}
	f.few("unconfirmed", "murderctl mailbox history NAME", len(names))
}

func eventsOf(v *fsm.View) func(func(fsm.Event) bool) {
	return func(yield func(fsm.Event) bool) { v.Events(0, yield) }
}
