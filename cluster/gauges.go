package cluster

import (
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/consensus/lead"
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/fsm"
)

// gauges reads the state of a node when asked.
type gauges Node

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("murder_"+name, help, labels, nil)
}

var (
	descLeader    = desc("has_leader", "Whether this node knows a leader.")
	descLeading   = desc("is_leader", "Whether this node is the leader.")
	descTerm      = desc("term", "Raft term.")
	descLast      = desc("last_index", "Last index of the log.")
	descCommit    = desc("commit_index", "Last committed index that this node knows of.")
	descApplied   = desc("applied_index", "Last log index applied to the local map.")
	descLag       = desc("lag_entries", "Log entries that this node is behind the leader, as of the last heartbeat.")
	descStalled   = desc("map_stalled_seconds", "How long the map has been behind the leader's without advancing; 0 for the first 10 s, and while no leader is reachable.")
	descPeerStall = desc("peer_stalled_seconds", "On the leader: how long the map of each running node has been behind without advancing; 0 for the first 10 s.", "peer")
	descContact   = desc("leader_silence_seconds", "Time since the leader's last heartbeat; not set on the leader.")
	descMailboxes = desc("mailboxes", "Records in the map.")
	descMissing   = desc("mailboxes_missing", "Mailboxes that the map has on a backend that lacks them, and replaced inboxes; their mail is deferred.", "backend")
	descHolds     = desc("reservations", "Reserved names, by kind (create, move).", "kind")
	descHoldAge   = desc("reservation_oldest_seconds", "Age of the oldest reservation by kind, not counting time without a leader.", "kind")
	descQueue     = desc("queue_commands", "Commands waiting on the leader.")
	descQueueAge  = desc("queue_age_seconds", "On the leader: how long the oldest command has waited.")
	descVoters    = desc("voters", "On the leader: the number of voting coordinators.")
	descSpare     = desc("spare_voters", "On the leader: how many more voters can fail without losing the quorum.")
	descSnapAge   = desc("snapshot_age_seconds", "Age of the newest snapshot.")
	descTrailing  = desc("trailing_log_seconds", "Time that the retained log covers at the current write rate. A node must load a snapshot faster than this.")
	descMembers   = desc("members", "Registered nodes by role.", "role")
	descPeerAge   = desc("peer_silence_seconds", "On the leader: time since each node last responded.", "peer")
	descPeerLast  = desc("peer_last_index", "On the leader: each node's last log index.", "peer")
	descStoreAge  = desc("store_call_age_seconds", "Age of the oldest pending call to the log store.")
	descLogFile   = desc("log_file_bytes", "Size of the Raft log file. Only murderctl node log compact shrinks it.")
	descCramped   = desc("disk_nearly_full", "1 while the disk of the data directory is nearly full.")
	descDisk      = desc("disk_free_bytes", "Free space on the disk of the data directory.")
	descSnapSize  = desc("snapshot_bytes", "Size of the newest snapshot.")
	descSnapIndex = desc("snapshot_index", "Index of the newest snapshot.")
	descSnapReads = desc("snapshot_reads", "Snapshots that are being read at the moment, to be sent or saved.")
	descDiverged  = desc("copy_diverged", "1 if the local map differs from that of a majority of the voters.")
	descExpiry    = desc("certificate_expiry_seconds", "Unix time at which the node's certificate expires.")
	descAuthority = desc("authority_expiry_seconds", "Unix time at which the cluster CA expires.")
	descGossip    = desc("gossip_members", "Members by gossip state (alive, gone).", "state")
	descVersion   = desc("cluster_version", "Cluster version.")
	descPossible  = desc("cluster_version_possible", "Highest cluster version that every registered node supports.")
	descBlocked   = desc("cluster_version_blocked_by", "1 for every node that keeps the cluster version below the newest that any node supports.", "peer")
	descEpoch     = desc("epoch", "How often the cluster was recovered from a lost quorum.")
)

func (g *gauges) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLeader, descLeading, descTerm, descLast, descCommit, descApplied, descLag, descStalled, descPeerStall, descContact,
		descMailboxes, descMissing, descHolds, descHoldAge, descQueue, descMembers, descPeerAge, descPeerLast, descStoreAge, descLogFile, descDisk, descCramped,
		descSnapSize, descSnapIndex, descSnapReads, descSnapAge, descTrailing, descQueueAge, descVoters, descSpare, descDiverged, descExpiry, descAuthority, descGossip, descVersion, descPossible, descBlocked, descEpoch} {
		ch <- d
	}
}

// sample is where gauges go.
type sample chan<- prometheus.Metric

func (s sample) gauge(d *prometheus.Desc, v float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

func (s sample) truth(d *prometheus.Desc, b bool) { s.gauge(d, float64(flag(b))) }

func (g *gauges) Collect(ch chan<- prometheus.Metric) {
	n, s := (*Node)(g), sample(ch)
	s.replica(n.State())
	s.gauge(descEpoch, float64(n.port.Epoch.Load()))
	s.truth(descDiverged, n.replica.Diverged())
	s.gauge(descStalled, n.stall.Duration(time.Now()).Seconds())
	if g := n.gossip.Load(); g != nil {
		gone := 0
		for rec := range n.State().Nodes {
			if g.State(rec.ID) == "gone" {
				gone++
			}
		}
		s.gauge(descGossip, float64(g.Heard()), "alive")
		s.gauge(descGossip, float64(gone), "gone")
	}
	_, known := n.Leader()
	s.truth(descLeader, known)
	r := n.leading.Load()
	s.truth(descLeading, r != nil)
	if r != nil {
		s.gauge(descQueue, float64(r.Batcher.Waiting()))
		s.gauge(descQueueAge, r.Batcher.Oldest(time.Now()).Seconds())
		s.gauge(descLag, 0)
		s.peers(r.Term)
	} else if lag, age, ok := n.lag(); ok {
		s.gauge(descLag, float64(lag))
		s.gauge(descContact, age.Seconds())
	}
	if e := n.engine.Load(); e != nil {
		n.sampleEngine(s, e)
	}
}

func (s sample) replica(v *fsm.View) {
	s.gauge(descApplied, float64(v.Index()))
	s.gauge(descMailboxes, float64(v.Len()))
	for c := range v.Servers {
		if utf8.ValidString(string(c.Server)) { // anything else is no label value
			s.gauge(descMissing, float64(c.Missing+len(v.ReusesAt(c.Server, fsm.ReuseReplaced))), string(c.Server))
		}
	}
	s.gauge(descVersion, float64(v.ClusterVersion()))
	o := membership.OutlookOf(v)
	s.gauge(descPossible, float64(o.Possible))
	for _, id := range o.Blockers() {
		s.gauge(descBlocked, 1, id)
	}
	roles := map[fsm.Role]int{fsm.RoleCoordinator: 0, fsm.RoleFrontend: 0, fsm.RoleAgent: 0}
	for rec := range v.Nodes {
		roles[rec.Role]++
	}
	for role, count := range roles {
		s.gauge(descMembers, float64(count), role.String())
	}
	var creates, moves int
	var oldestCreate, oldestMove uint64
	for h := range v.Holds {
		age := v.Clock() - min(h.Since, v.Clock())
		if h.Transfer {
			moves, oldestMove = moves+1, max(oldestMove, age)
		} else {
			creates, oldestCreate = creates+1, max(oldestCreate, age)
		}
	}
	s.gauge(descHolds, float64(creates), "create")
	s.gauge(descHolds, float64(moves), "move")
	s.gauge(descHoldAge, float64(oldestCreate)/1000, "create")
	s.gauge(descHoldAge, float64(oldestMove)/1000, "move")
}

// peers tells of the nodes that are registered: the series of one that left ends.
func (s sample) peers(t *lead.Term) {
	for rec := range t.Copy.View().Nodes {
		if p, ok := t.Position(rec.ID); ok && rec.ID != t.ID {
			s.gauge(descPeerAge, time.Since(p.At).Seconds(), rec.ID)
			s.gauge(descPeerLast, float64(p.Last), rec.ID)
			s.gauge(descPeerStall, p.Stalled().Seconds(), rec.ID)
		}
	}
}

// voters tells how far the cluster is from standing still. A voter counts while it gives signs of life.
func (s sample) voters(t *lead.Term, servers []raft.Server, silence time.Duration) {
	voters, up := 0, 0
	for _, v := range servers {
		if v.Suffrage != raft.Voter {
			continue
		}
		voters++
		p, ok := t.Position(string(v.ID))
		if string(v.ID) == t.ID || ok && time.Since(p.At) < silence {
			up++
		}
	}
	s.gauge(descVoters, float64(voters))
	s.gauge(descSpare, float64(up-(voters/2+1)))
}

// takenAt is when a snapshot was written: the library's ids are TERM-INDEX-MILLISECONDS.
func takenAt(m *raft.SnapshotMeta) (time.Time, bool) {
	ms, err := strconv.ParseInt(m.ID[strings.LastIndexByte(m.ID, '-')+1:], 10, 64)
	return time.UnixMilli(ms), err == nil
}

func (n *Node) sampleEngine(s sample, e *engine) {
	p := e.feed.place()
	s.gauge(descTerm, float64(p.term))
	s.gauge(descLast, float64(p.last))
	s.gauge(descCommit, float64(p.commit))
	s.gauge(descExpiry, float64(e.keys.Certificate().NotAfter.Unix()))
	s.gauge(descAuthority, float64(e.keys.Issuer().NotAfter.Unix()))
	s.gauge(descDisk, float64(n.dir.Space().Free))
	s.truth(descCramped, n.spaceLow.Load())
	if r := n.leading.Load(); r != nil {
		s.voters(r.Term, e.feed.servers(), n.timing.silence)
	}
	if e.raftFeed == nil {
		return
	}
	if _, age, _, ok := e.stores.Hanging(time.Now()); ok {
		s.gauge(descStoreAge, age.Seconds())
		if info, err := os.Stat(n.dir.LogFile()); err == nil {
			s.gauge(descLogFile, float64(info.Size()))
		}
	}
	if rate, ok := n.pace.entries(time.Now(), p.last); ok && rate > 0 {
		trailing := n.cfg.TrailingLogs // of the coordinators, which are set alike
		if e.identity.Role == identity.Coordinator {
			trailing = e.trailing()
		}
		s.gauge(descTrailing, float64(trailing)/rate)
	}
	if list, err := e.stores.Snapshots.List(); err == nil && len(list) > 0 {
		s.gauge(descSnapSize, float64(list[0].Size))
		s.gauge(descSnapIndex, float64(list[0].Index))
		if at, ok := takenAt(list[0]); ok {
			s.gauge(descSnapAge, n.now().Sub(at).Seconds())
		}
	}
	s.gauge(descSnapReads, float64(e.stores.Reading()+len(n.backups)))
}
