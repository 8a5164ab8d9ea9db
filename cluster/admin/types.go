// Package admin is the operator's interface to a node: JSON over HTTP on a unix socket or a TCP port.
// This package has its types, a client and the table of routes; it knows nothing of how a cluster works.
//
// Every error is {"error": ..., "hint": ...}: what went wrong, and what to try next.
package admin

import "time"

// InitRequest makes a new cluster of one node.
type InitRequest struct {
	ClusterID string `json:"cluster_id,omitempty"` // drawn if empty
	Force     bool   `json:"force,omitempty"`      // do not check whether another cluster has this node as a member
}

// KindSecondCluster is the kind of a new cluster's finding that another cluster has claimed its coordinator.
const KindSecondCluster = "second-cluster"

// InitAnswer says what was made.
type InitAnswer struct {
	ClusterID string `json:"cluster_id"`
}

// TokenRequest asks for a join token.
type TokenRequest struct {
	Role     string        `json:"role"`               // coordinator, frontend or agent
	Lifetime time.Duration `json:"lifetime,omitempty"` // nanoseconds; default one hour
	Uses     int           `json:"uses,omitempty"`     // default 1
}

// TokenAnswer holds the token: one line, a secret.
type TokenAnswer struct {
	ID      string    `json:"id"`
	Token   string    `json:"token"`
	Role    string    `json:"role"`
	Uses    int       `json:"uses"`
	Expires time.Time `json:"expires"`
	Warning string    `json:"warning,omitempty"` // about using it
}

// TokenInfo describes a token without its secret.
type TokenInfo struct {
	ID       string    `json:"id"`
	Role     string    `json:"role"`
	UsesLeft int       `json:"uses_left"`
	UsedBy   []string  `json:"used_by,omitempty"`
	Expires  time.Time `json:"expires"`
}

// JoinRequest makes this node a member.
type JoinRequest struct {
	Token   string        `json:"token"`
	Timeout time.Duration `json:"timeout,omitempty"` // nanoseconds without progress after which the request fails
}

// TransferRequest moves the leader: to a node, or to whoever is furthest if To is empty.
type TransferRequest struct {
	To string `json:"to,omitempty"`
}

// FinalizeAnswer says how far the cluster version was raised.
type FinalizeAnswer struct {
	From      uint32   `json:"from"`
	Version   uint32   `json:"cluster_version"`
	BlockedBy []string `json:"blocked_by,omitempty"` // nodes that keep it from going further
}

// AddressRequest tells the cluster where a member is.
type AddressRequest struct {
	Address string `json:"address"`
}

// Status is the cluster as one node sees it.
type Status struct {
	Node      string `json:"node"` // that answers
	ClusterID string `json:"cluster_id,omitempty"`
	Version   uint32 `json:"cluster_version,omitempty"`
	// VersionPossible is what all registered nodes can speak, VersionBlockedBy who keeps it below what
	// some can, and VersionRaisedAt when it will be raised if nobody does so before.
	VersionPossible  uint32    `json:"cluster_version_possible,omitempty"`
	VersionBlockedBy []string  `json:"cluster_version_blocked_by,omitempty"`
	VersionRaisedAt  time.Time `json:"cluster_version_raised_at,omitzero"`
	// VersionInherits are the unregistered servers that stay in use when the version is raised.
	VersionInherits []string `json:"cluster_version_inherits,omitempty"`
	// VersionProtects are the backends that get the mode prefer when the version is raised.
	VersionProtects []string `json:"cluster_version_protects,omitempty"`

	Leader string `json:"leader,omitempty"`
	Voters int    `json:"voters"`
	// VotersUp counts the voters that answered, Quorum is how many are needed.
	VotersUp int          `json:"voters_up"`
	Quorum   int          `json:"quorum"`
	Nodes    []NodeStatus `json:"nodes"`
	// Zones is empty unless a node or backend names one. Unzoned then lists the nodes and backends that do not.
	Zones   []Zone   `json:"zones,omitempty"`
	Unzoned []string `json:"unzoned,omitempty"`
	// Problem is a sentence for the operator, empty when all is well.
	Problem string `json:"problem,omitempty"`
	// Keys is how the cluster's authority is, and how far it is replaced.
	Keys *Keys `json:"keys,omitempty"`
	// Refused is why the cluster does not want the node that answers, which then knows nothing of the others.
	Refused string `json:"refused,omitempty"`
}

// Member finds a node by its ID.
func (s Status) Member(id string) (NodeStatus, bool) {
	for _, n := range s.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return NodeStatus{}, false
}

// Unbacked reports whether it is certain that no node has scheduled backups. Only a coordinator that does not respond leaves doubt.
func (s Status) Unbacked() bool {
	for _, n := range s.Nodes {
		if !n.NoBackup && (n.Error == "" || n.Role == "coordinator") {
			return false
		}
	}
	return len(s.Nodes) > 0
}

// NodeStatus is one member.
type NodeStatus struct {
	ID       string            `json:"id"`
	Role     string            `json:"role"`
	Address  string            `json:"address"`
	Services map[string]string `json:"services,omitempty"`
	Suffrage string            `json:"suffrage"` // voter, learner, none
	// Zone is also known while the node is down; TieBreaker is not.
	Zone       string `json:"zone,omitempty"`
	TieBreaker bool   `json:"tie_breaker,omitempty"`
	// MovedFrom is the address that Raft still has for a node that now advertises another.
	MovedFrom string `json:"moved_from,omitempty"`
	// AwaitsVote says that a coordinator is to become a voter: until then the cluster has one less than it seems.
	AwaitsVote bool   `json:"awaits_vote,omitempty"`
	State      string `json:"state"`            // of the registry: joining, active, draining
	Gossip     string `json:"gossip,omitempty"` // alive, gone: what gossip believes, a hint
	// Error says why the node did not answer; what follows is then unknown.
	Error        string    `json:"error,omitempty"`
	ErrorCode    ErrorCode `json:"error_code,omitempty"`
	Raft         string    `json:"raft,omitempty"` // leader, follower, candidate, shutdown
	Leader       string    `json:"leader,omitempty"`
	Term         uint64    `json:"term,omitempty"`
	LastIndex    uint64    `json:"last_index,omitempty"`
	CommitIndex  uint64    `json:"commit_index,omitempty"`
	AppliedIndex uint64    `json:"applied_index,omitempty"` // by the copy of the map
	Lag          uint64    `json:"lag"`                     // entries behind the furthest copy
	Digest       string    `json:"digest,omitempty"`        // of the copy at AppliedIndex
	Diverged     bool      `json:"diverged,omitempty"`      // a majority of the voters has another copy
	Disputed     bool      `json:"disputed,omitempty"`      // the leader has another copy, and no majority says who is right
	Mailboxes    int       `json:"mailboxes"`
	Synced       bool      `json:"synced"`
	Draining     bool      `json:"draining,omitempty"`
	Serving      bool      `json:"serving,omitempty"` // takes clients, or has some that are not done yet
	Version      string    `json:"version,omitempty"` // of the program
	MinCluster   uint32    `json:"min_cluster,omitempty"`
	MaxCluster   uint32    `json:"max_cluster,omitempty"`
	// StalledSeconds is how long the map has been behind the leader's without advancing. StalledPeers is what the leader
	// knows about that for other nodes.
	StalledSeconds int64            `json:"stalled_seconds,omitempty"`
	StalledPeers   map[string]int64 `json:"stalled_peers,omitempty"`
	// Refused is why the cluster does not want the node.
	Refused     string    `json:"refused,omitempty"`
	CertExpires time.Time `json:"certificate_expires,omitzero"`
	Keys        *NodeKeys `json:"keys,omitempty"`         // nil: its version cannot replace keys
	StoreAgeMS  int64     `json:"store_age_ms,omitempty"` // of the oldest call to the log store under way
	// Clock is what the node's wall clock said, ClockAheadMS how far it was ahead of the clock in the middle of all.
	Clock        time.Time `json:"clock,omitzero"`
	ClockAheadMS int64     `json:"clock_ahead_ms"`
	// LeaderSince is set by the leader only, Backup by a node that has a scheduled backup.
	LeaderSince       time.Time `json:"leader_since,omitzero"`
	Backup            time.Time `json:"last_backup,omitzero"`
	NoBackup          bool      `json:"no_backup,omitempty"`                 // backup.dir is not set
	Clients           int       `json:"clients,omitempty"`                   // sessions of mail clients
	DiskFree          uint64    `json:"disk_free,omitempty"`                 // bytes, in the data directory
	ClientCertExpires time.Time `json:"client_certificate_expires,omitzero"` // of the certificate shown to clients
	// MailBackups is what a coordinator knows about all backup nodes.
	MailBackups []MailBackup `json:"mail_backups,omitempty"`
	// WantedVoters is the node's cluster.voters.
	WantedVoters int `json:"wanted_voters,omitempty"`
	// BackendLogins has each backend's last successful login at this node's MUPDATE server.
	BackendLogins map[string]time.Time `json:"backend_logins,omitempty"`
	// ReplicatingWithout is set by the leader: the unreachable coordinators without which all backends are seen to replicate.
	ReplicatingWithout []string `json:"replicating_without,omitempty"`
	// Findings are what the process itself has to say to an operator.
	Findings []Finding `json:"findings,omitempty"`
}

// DigestReport compares the copies of all nodes at one index.
type DigestReport struct {
	Index uint64       `json:"index"`
	Equal bool         `json:"equal"` // every node answered, and all alike
	Nodes []NodeDigest `json:"nodes"`
}

// NodeDigest is one copy's digest at the report's index.
type NodeDigest struct {
	Node   string `json:"node"`
	Digest string `json:"digest,omitempty"`
	Error  string `json:"error,omitempty"`
}

// Mailbox is one record of the map.
type Mailbox struct {
	Name     string `json:"name"`
	Server   string `json:"server"`
	Location string `json:"location"`
	ACL      string `json:"acl,omitempty"`
	State    string `json:"state"` // active, reserved
	Transfer bool   `json:"transfer,omitempty"`
	Missing  bool   `json:"missing,omitempty"` // active, but its backend lacks it
	Index    uint64 `json:"index"`
}

// Reservation is a reserved name and why it is.
type Reservation struct {
	Name          string `json:"name"`
	Transfer      bool   `json:"transfer"`
	Session       string `json:"session,omitempty"`
	AgeSeconds    int64  `json:"age_seconds"` // of leadership: time without a leader does not count
	Location      string `json:"location,omitempty"`
	SessionGone   bool   `json:"session_gone,omitempty"`
	SourceDropped bool   `json:"source_dropped,omitempty"`
}

// Conflict is a name that one server holds and another claimed.
type Conflict struct {
	Name     string    `json:"name"`
	Holder   string    `json:"holder"`
	Claimant string    `json:"claimant"`
	Claim    string    `json:"claim"`
	Count    uint64    `json:"count"`
	Last     time.Time `json:"last"`
	Identity string    `json:"identity,omitempty"`
	Peer     string    `json:"peer,omitempty"`
}

// Event is one line of a mailbox's history.
type Event struct {
	Index    uint64    `json:"index"`
	At       time.Time `json:"at"`
	Kind     string    `json:"kind"`
	Name     string    `json:"name"`
	Location string    `json:"location,omitempty"`
	Old      string    `json:"old,omitempty"`
	Identity string    `json:"identity,omitempty"`
	Peer     string    `json:"peer,omitempty"`
	Session  string    `json:"session,omitempty"`
}

// Health is the answer of the health endpoints.
type Health struct {
	OK     bool    `json:"ok"`
	Checks []Check `json:"checks"`
}

// Check is one condition of a health answer.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
}

// MailboxQuery selects records. All conditions must hold.
type MailboxQuery struct {
	Prefix     string // of the name
	Pattern    string // as in LIST: "*" any text, "%" any text without "."
	Server     string
	State      string // active, reserved
	After      string // names that follow this one
	Limit      int    // default 1000, at most 10000
	Consistent bool   // everything committed before is in the answer
}

// MailboxPage is a part of a list.
type MailboxPage struct {
	Index     uint64    `json:"index"` // of the copy that was listed
	Mailboxes []Mailbox `json:"mailboxes"`
	Next      string    `json:"next,omitempty"` // MailboxQuery.After of the next page, empty at the end
}

// RestoreReport says what a backup would change in the map, or has changed.
type RestoreReport struct {
	BackupIndex uint64 `json:"backup_index"`
	Index       uint64 `json:"index"` // of the map that it was compared with
	Adds        int    `json:"adds"`
	Changes     int    `json:"changes"`
	Deletes     int    `json:"deletes"`
	Skipped     int    `json:"skipped"` // left alone: reserved, or changed meanwhile
	Applied     bool   `json:"applied"`
	// LeftAlone names the first of what was skipped.
	LeftAlone []string `json:"left_alone,omitempty"`
	// Backends are registered again, with the settings and passwords that they had.
	Backends []string `json:"backends,omitempty"`
	// Inherited are the unregistered servers at which frontends log in again.
	Inherited []string `json:"inherited,omitempty"`
	// Locks are the users who are locked again, as in a lost cluster.
	Locks []string `json:"locks,omitempty"`
	// Fingerprint is a digest of the names and locations that change.
	Fingerprint string `json:"fingerprint,omitempty"`
}
