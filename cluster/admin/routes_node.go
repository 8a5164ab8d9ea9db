package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"murder/internal/mbox"
)

// NodeRoutes are the routes that a node serves from the cluster and its map.
func NodeRoutes(n Node) []Route {
	h := handler{node: n, lists: make(chan struct{}, maxLists), listAge: listAge}
	return slices.Concat(h.healthRoutes(), h.clusterRoutes(), h.memberRoutes(), h.mapRoutes())
}

func (h handler) healthRoutes() []Route {
	result := BodyOf[Health]("with status 200 or 503")
	return []Route{
		Raw(Route{Method: "GET", Path: "/livez", Access: AccessPublic, Response: result,
			Summary: "Check that the process is working."},
			health(func(*http.Request) (Health, error) { return h.node.Live(), nil })),
		Raw(Route{Method: "GET", Path: "/readyz", Access: AccessPublic, Response: result,
			Summary: "Check that the node can serve clients.",
			Query: []Param{
				{"leader", "the node must be the leader"},
				{"voter", "a coordinator must vote if it is due to, and the quorum must survive stopping another"},
				{"max_lag", "the most log entries that the node may be behind"},
				{"barrier", "a consistent read must succeed within this duration, at most `30s`"},
			}},
			health(h.ready)),
		Raw(Route{Method: "GET", Path: "/healthz/cluster", Access: AccessPublic, Response: result,
			Summary: "Check the quorum and the nodes' copies of the map, but not the backends."},
			health(func(r *http.Request) (Health, error) { return h.node.Healthy(r.Context()), nil })),
	}
}

func (h handler) clusterRoutes() []Route {
	return []Route{
		JSON(Route{Method: "GET", Path: "/v1/status", Access: AccessLocal, Summary: "Describe the cluster and its nodes."},
			func(ctx context.Context, _ *http.Request, _ None) (Status, error) { return h.node.Status(ctx), nil }),
		JSON(Route{Method: "GET", Path: "/v1/digest", Access: AccessLocal, Summary: "Compare all nodes' copies of the map at one log index."},
			func(ctx context.Context, _ *http.Request, _ None) (DigestReport, error) { return h.node.Digest(ctx) }),
		JSON(Route{Method: "GET", Path: "/v1/findings", Access: AccessLocal, Summary: "List what needs an operator's attention."},
			func(ctx context.Context, _ *http.Request, _ None) ([]Finding, error) {
				return h.node.Findings(ctx), nil
			}),
		JSON(Route{Method: "POST", Path: "/v1/cluster/init", Subject: "the cluster", Event: "created", Access: AccessAdmin, Summary: "Create a new cluster with this node as its only member."},
			func(ctx context.Context, _ *http.Request, req InitRequest) (InitAnswer, error) {
				return h.node.Init(ctx, req)
			}),
		JSON(Route{Method: "POST", Path: "/v1/cluster/join", Subject: "this node", Event: "joined to the cluster", Access: AccessAdmin, Timeout: joinLimit, Summary: "Join this node to a cluster."},
			func(ctx context.Context, _ *http.Request, req JoinRequest) (None, error) {
				return None{}, h.node.JoinWithin(ctx, req.Token, req.Timeout)
			}),
		JSON(Route{Method: "POST", Path: "/v1/cluster/tokens", Subject: "a join token", Event: "created", Access: AccessAdmin, Summary: "Create a join token."},
			func(ctx context.Context, _ *http.Request, req TokenRequest) (TokenAnswer, error) {
				return h.node.CreateToken(ctx, req)
			}),
		JSON(Route{Method: "GET", Path: "/v1/cluster/tokens", Access: AccessRead, Summary: "List the join tokens, without their secrets."},
			func(context.Context, *http.Request, None) ([]TokenInfo, error) { return h.node.Tokens(), nil }),
		JSON(Route{Method: "DELETE", Path: "/v1/cluster/tokens/{id}", Subject: "join token", Event: "revoked", Access: AccessAdmin, Summary: "Revoke a join token."},
			byID(func(ctx context.Context, id string, _ *http.Request) error { return h.node.RevokeToken(ctx, id) })),
		JSON(Route{Method: "POST", Path: "/v1/cluster/transfer", Subject: "leadership", Event: "transferred", Access: AccessAdmin, Summary: "Transfer leadership to another voter."},
			func(ctx context.Context, _ *http.Request, req TransferRequest) (None, error) {
				return None{}, h.node.Transfer(ctx, req.To)
			}),
		JSON(Route{Method: "POST", Path: "/v1/cluster/finalize", Subject: "the cluster version", Event: "finalized", Access: AccessAdmin, Summary: "Raise the cluster version to the highest that all nodes support."},
			func(ctx context.Context, _ *http.Request, _ None) (FinalizeAnswer, error) {
				return h.node.Finalize(ctx)
			}),
		JSON(Route{Method: "POST", Path: "/v1/cluster/rotate-keys", Subject: "the key rotation", Event: "advanced", Polled: true, Access: AccessAdmin, Summary: "Start the next step of rotating the cluster CA and the gossip key."},
			func(ctx context.Context, _ *http.Request, req RotateRequest) (Keys, error) {
				return h.node.RotateKeys(ctx, req)
			}),
	}
}

func (h handler) memberRoutes() []Route {
	voters := []Param{{"voter", "once for each expected voter; the request is refused if the voters are different"}}
	return []Route{
		JSON(Route{Method: "POST", Path: "/v1/cluster/members/{id}/promote", Event: "promoted to voter", Access: AccessAdmin, Summary: "Make a coordinator a voter.",
			Query: []Param{{"force", "even if the number of voters becomes even"}}},
			byID(func(ctx context.Context, id string, r *http.Request) error {
				return h.node.Promote(ctx, id, r.URL.Query().Has("force"))
			})),
		JSON(Route{Method: "POST", Path: "/v1/cluster/members/{id}/demote", Event: "demoted to learner", Access: AccessAdmin, Summary: "Make a voter a learner.", Query: voters},
			byID(func(ctx context.Context, id string, r *http.Request) error {
				return h.node.Demote(ctx, id, r.URL.Query()["voter"]...)
			})),
		JSON(Route{Method: "DELETE", Path: "/v1/cluster/members/{id}", Event: "removed from the cluster", Access: AccessAdmin, Summary: "Remove a node permanently.", Query: voters},
			byID(func(ctx context.Context, id string, r *http.Request) error {
				return h.node.Remove(ctx, id, r.URL.Query()["voter"]...)
			})),
		JSON(Route{Method: "PUT", Path: "/v1/cluster/members/{id}/address", Event: "given a new cluster address", Access: AccessAdmin, Summary: "Change the cluster address of a node."},
			func(ctx context.Context, r *http.Request, req AddressRequest) (None, error) {
				return None{}, h.node.SetAddress(ctx, r.PathValue("id"), req.Address)
			}),
		JSON(Route{Method: "POST", Path: "/v1/cluster/members/{id}/drain", Event: "drained", Access: AccessAdmin, Summary: "Take a node out of service without stopping it."},
			byID(func(ctx context.Context, id string, _ *http.Request) error { return h.node.Drain(ctx, id) })),
		JSON(Route{Method: "POST", Path: "/v1/cluster/members/{id}/undrain", Event: "undrained", Access: AccessAdmin, Summary: "Put a drained node back into service."},
			byID(func(ctx context.Context, id string, _ *http.Request) error { return h.node.Undrain(ctx, id) })),
	}
}

// byID adapts an action on the {id} of the path that has neither request nor response.
func byID(f func(ctx context.Context, id string, r *http.Request) error) func(context.Context, *http.Request, None) (None, error) {
	return func(ctx context.Context, r *http.Request, _ None) (None, error) {
		return None{}, f(ctx, r.PathValue("id"), r)
	}
}

func (h handler) mapRoutes() []Route {
	consistent := Param{"consistent", "include every write that was committed before the request"}
	pattern := Param{"pattern", "as in IMAP LIST: `*` matches any text, `%` any text without a dot"}
	filter := []Param{{"prefix", "of the internal name"}, pattern, {"server", "only records at this backend"},
		{"state", "`active` or `reserved`"}, {"after", "only names that sort after this one"}, consistent}
	return []Route{
		JSON(Route{Method: "GET", Path: "/v1/mailboxes", Access: AccessLocal, Summary: "List one page of mailbox records.",
			Query: append(slices.Clip(filter), Param{"limit", "records per page, 1 to 10000; default 1000"})},
			h.mailboxes),
		Raw(Route{Method: "GET", Path: "/v1/list", Access: AccessLocal, Summary: "Stream all matching mailbox records.",
			Query: filter, Response: BodyOf[Mailbox]("one per line")},
			h.mailboxStream),
		Raw(Route{Method: "GET", Path: "/v1/changes", Access: AccessLocal, Summary: "Stream changes of the map until the client disconnects.",
			Query: []Param{pattern, {"from", "start after this log index; default: now"}}, Response: BodyOf[MailboxChange]("one per line")},
			h.watch),
		JSON(Route{Method: "GET", Path: "/v1/mailboxes/{name...}", Access: AccessLocal, Summary: "Return one mailbox record.", Query: []Param{consistent}},
			h.mailbox),
		JSON(Route{Method: "GET", Path: "/v1/details/{name...}", Access: AccessLocal, Query: []Param{consistent},
			Summary: "Return the record, claims, reservation and tombstone of a name."},
			h.detail),
		JSON(Route{Method: "GET", Path: "/v1/history/{name...}", Access: AccessRead, Summary: "List the recent changes of a name, oldest first."},
			func(_ context.Context, r *http.Request, _ None) ([]Event, error) {
				return h.node.History(mbox.Name(r.PathValue("name"))), nil
			}),
		JSON(Route{Method: "GET", Path: "/v1/conflicts", Access: AccessRead, Summary: "List names that several backends claim, at most 10,000.",
			Query: []Param{{"between", "given twice: all conflicts between these two backends, without a limit"}}},
			func(_ context.Context, r *http.Request, _ None) ([]Conflict, error) {
				switch pair := r.URL.Query()["between"]; len(pair) {
				case 0:
					return h.node.Conflicts(), nil
				case 2:
					return h.node.ConflictsBetween(mbox.Server(pair[0]), mbox.Server(pair[1])), nil
				default:
					return nil, badQuery("between", pair[0], "exactly two backends")
				}
			}),
		JSON(Route{Method: "GET", Path: "/v1/reservations", Access: AccessRead, Summary: "List reserved names, at most 10,000."},
			func(context.Context, *http.Request, None) ([]Reservation, error) { return h.node.Reservations(), nil }),
		JSON(Route{Method: "POST", Path: "/v1/repair", Event: "repaired in the map", Access: AccessAdmin, Summary: "Plan or apply the repair of one record."},
			func(ctx context.Context, _ *http.Request, req RepairRequest) (RepairPlan, error) {
				req.By = CallerOf(ctx).Operator(req.By)
				return h.node.Repair(ctx, req)
			}),
		Raw(Route{Method: "GET", Path: "/v1/backup", Subject: "a backup", Event: "downloaded", Access: AccessAdmin, Summary: "Download a backup of the cluster state.",
			Response: Body{Format: "a backup file"}},
			patient(workEvery, h.backup)),
		JSON(Route{Method: "POST", Path: "/v1/restore", Subject: "the map", Event: "restored from a backup", Access: AccessAdmin, Timeout: restoreLimit, MaxBody: maxBackup,
			Summary: "Compare a backup with the map, or restore it.",
			Query:   []Param{{"apply", "write the differences"}, {"as_of", "leave names alone that changed after this log index"}},
			Request: Body{Format: "a backup file of at most 4 GiB"}},
			func(ctx context.Context, r *http.Request, _ None) (RestoreReport, error) {
				text := cmp.Or(r.URL.Query().Get("as_of"), "0")
				index, err := strconv.ParseUint(text, 10, 64)
				if err != nil {
					return RestoreReport{}, badQuery("as_of", text, "a log index")
				}
				return h.node.RestoreAsOf(ctx, r.Body, r.URL.Query().Has("apply"), index)
			}),
	}
}
