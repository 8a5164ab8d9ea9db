package admin

import (
	"net/http"
	"slices"
)

var healthResult = Body{Format: "with status 200 or 503", Statuses: []int{http.StatusServiceUnavailable}}

// The endpoints of health checks. A response that says no is not an error.
var (
	CheckLive = Endpoint[None, Health]{Method: "GET", Path: "/livez", Access: AccessPublic, Response: healthResult,
		Summary: "Check that the process is working."}
	CheckReady = Endpoint[None, Health]{Method: "GET", Path: "/readyz", Access: AccessPublic, Response: healthResult,
		Summary: "Check that the node can serve clients.",
		Query: []Param{
			{Name: "leader", Switch: true, Summary: "the node must be the leader"},
			{Name: "voter", Switch: true, Summary: "a coordinator must vote if it is due to, and the quorum must survive stopping another"},
			{Name: "max_lag", Summary: "the most log entries that the node may be behind"},
			{Name: "barrier", Summary: "a consistent read must succeed within this duration, at most `30s`"},
		}}
	CheckCluster = Endpoint[None, Health]{Method: "GET", Path: "/healthz/cluster", Access: AccessPublic, Response: healthResult,
		Summary: "Check the quorum and the nodes' copies of the map, but not the backends."}
)

// The endpoints of the cluster as a whole.
var (
	GetStatus = Endpoint[None, Status]{Method: "GET", Path: "/v1/status", Access: AccessLocal,
		Summary: "Describe the cluster and its nodes."}
	GetDigest = Endpoint[None, DigestReport]{Method: "GET", Path: "/v1/digest", Access: AccessLocal,
		Summary: "Compare all nodes' copies of the map at one log index."}
	ListFindings = Endpoint[None, []Finding]{Method: "GET", Path: "/v1/findings", Access: AccessLocal,
		Summary: "List what needs an operator's attention."}
	InitCluster = Endpoint[InitRequest, InitAnswer]{Method: "POST", Path: "/v1/cluster/init", Subject: "the cluster", Event: "created", Access: AccessAdmin,
		Summary: "Create a new cluster with this node as its only member."}
	JoinCluster = Endpoint[JoinRequest, None]{Method: "POST", Path: "/v1/cluster/join", Subject: "this node", Event: "joined to the cluster", Access: AccessAdmin, Timeout: joinLimit,
		Summary: "Join this node to a cluster."}
	CreateToken = Endpoint[TokenRequest, TokenAnswer]{Method: "POST", Path: "/v1/cluster/tokens", Subject: "a join token", Event: "created", Access: AccessAdmin,
		Summary: "Create a join token."}
	ListTokens = Endpoint[None, []TokenInfo]{Method: "GET", Path: "/v1/cluster/tokens", Access: AccessRead,
		Summary: "List the join tokens, without their secrets."}
	RevokeToken = Endpoint[None, None]{Method: "DELETE", Path: "/v1/cluster/tokens/{id}", Subject: "join token", Event: "revoked", Access: AccessAdmin,
		Summary: "Revoke a join token."}
	TransferLeader = Endpoint[TransferRequest, None]{Method: "POST", Path: "/v1/cluster/transfer", Subject: "leadership", Event: "transferred", Access: AccessAdmin,
		Summary: "Transfer leadership to another voter."}
	FinalizeVersion = Endpoint[None, FinalizeAnswer]{Method: "POST", Path: "/v1/cluster/finalize", Subject: "the cluster version", Event: "finalized", Access: AccessAdmin,
		Summary: "Raise the cluster version to the highest that all nodes support."}
	RotateKeys = Endpoint[RotateRequest, Keys]{Method: "POST", Path: "/v1/cluster/rotate-keys", Subject: "the key rotation", Event: "advanced", Polled: true, Access: AccessAdmin,
		Summary: "Start the next step of rotating the cluster CA and the gossip key."}
)

// expectedVoters guards against a concurrent change of the cluster, after which one more might be one too many.
var expectedVoters = []Param{{Name: "voter", Summary: "once for each expected voter; the request is refused if the voters are different", Repeated: true}}

// The endpoints of one member.
var (
	PromoteNode = Endpoint[None, None]{Method: "POST", Path: "/v1/cluster/members/{id}/promote", Event: "promoted to voter", Access: AccessAdmin,
		Summary: "Make a coordinator a voter.",
		Query:   []Param{{Name: "force", Switch: true, Summary: "even if the number of voters becomes even"}}}
	DemoteNode = Endpoint[None, None]{Method: "POST", Path: "/v1/cluster/members/{id}/demote", Event: "demoted to learner", Access: AccessAdmin,
		Summary: "Make a voter a learner.", Query: expectedVoters}
	RemoveNode = Endpoint[None, None]{Method: "DELETE", Path: "/v1/cluster/members/{id}", Event: "removed from the cluster", Access: AccessAdmin,
		Summary: "Remove a node permanently.", Query: expectedVoters}
	SetAddress = Endpoint[AddressRequest, None]{Method: "PUT", Path: "/v1/cluster/members/{id}/address", Event: "given a new cluster address", Access: AccessAdmin,
		Summary: "Change the cluster address of a node."}
	DrainNode = Endpoint[None, None]{Method: "POST", Path: "/v1/cluster/members/{id}/drain", Event: "drained", Access: AccessAdmin,
		Summary: "Take a node out of service without stopping it."}
	UndrainNode = Endpoint[None, None]{Method: "POST", Path: "/v1/cluster/members/{id}/undrain", Event: "undrained", Access: AccessAdmin,
		Summary: "Put a drained node back into service."}
)

var (
	consistentParam = Param{Name: "consistent", Switch: true, Summary: "include every write that was committed before the request"}
	patternParam    = Param{Name: "pattern", Summary: "as in IMAP LIST: `*` matches any text, `%` any text without a dot"}
	mailboxFilter   = []Param{{Name: "prefix", Summary: "of the internal name"}, patternParam, {Name: "server", Summary: "only records at this backend"},
		{Name: "state", Summary: "`active` or `reserved`"}, {Name: "after", Summary: "only names that sort after this one"}, consistentParam}
	jsonLines = Body{Format: "one per line", MediaType: mediaLines}
)

// The endpoints of the map. Streams and backups have methods of Client.
var (
	ListMailboxes = Endpoint[None, MailboxPage]{Method: "GET", Path: "/v1/mailboxes", Access: AccessLocal,
		Summary: "List one page of mailbox records.",
		Query:   append(slices.Clip(mailboxFilter), Param{Name: "limit", Summary: "records per page, 1 to 10000; default 1000"})}
	GetMailbox = Endpoint[None, Mailbox]{Method: "GET", Path: "/v1/mailboxes/{name...}", Access: AccessLocal,
		Summary: "Return one mailbox record.", Query: []Param{consistentParam}}
	GetDetail = Endpoint[None, Detail]{Method: "GET", Path: "/v1/details/{name...}", Access: AccessLocal, Query: []Param{consistentParam},
		Summary: "Return the record, claims, reservation and tombstone of a name."}
	GetHistory = Endpoint[None, []Event]{Method: "GET", Path: "/v1/history/{name...}", Access: AccessRead,
		Summary: "List the recent changes of a name, oldest first."}
	ListConflicts = Endpoint[None, []Conflict]{Method: "GET", Path: "/v1/conflicts", Access: AccessRead,
		Summary: "List names that several backends claim, at most 10,000.",
		Query:   []Param{{Name: "between", Summary: "given twice: all conflicts between these two backends, without a limit", Repeated: true}}}
	ListReservations = Endpoint[None, []Reservation]{Method: "GET", Path: "/v1/reservations", Access: AccessRead,
		Summary: "List reserved names, at most 10,000."}
	RepairRecord = Endpoint[RepairRequest, RepairPlan]{Method: "POST", Path: "/v1/repair", Event: "repaired in the map", Access: AccessAdmin,
		Summary: "Plan or apply the repair of one record."}
	streamMailboxes = Endpoint[None, Mailbox]{Method: "GET", Path: "/v1/list", Access: AccessLocal, Response: jsonLines,
		Summary: "Stream all matching mailbox records.", Query: mailboxFilter}
	streamChanges = Endpoint[None, MailboxChange]{Method: "GET", Path: "/v1/changes", Access: AccessLocal, Response: jsonLines,
		Summary: "Stream changes of the map until the client disconnects.",
		Query:   []Param{patternParam, {Name: "from", Summary: "start after this log index; default: now"}}}
	downloadBackup = Endpoint[None, None]{Method: "GET", Path: "/v1/backup", Subject: "a backup", Event: "downloaded", Access: AccessAdmin,
		Summary: "Download a backup of the cluster state.", Response: Body{Format: "a backup file", MediaType: mediaBinary}}
	restoreBackup = Endpoint[None, RestoreReport]{Method: "POST", Path: "/v1/restore", Subject: "the map", Event: "restored from a backup", Access: AccessAdmin, Timeout: restoreLimit, MaxBody: maxBackup,
		Summary: "Compare a backup with the map, or restore it.",
		Query:   []Param{{Name: "apply", Switch: true, Summary: "write the differences"}, {Name: "as_of", Summary: "leave names alone that changed after this log index"}},
		Request: Body{Format: "a backup file of at most 4 GiB", MediaType: mediaBinary}}
)
