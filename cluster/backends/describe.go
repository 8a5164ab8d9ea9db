package backends

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusconf"
	"murder/internal/mbox"
)

var callDescribe = service.Method[query, []description]{Name: "backend-describe", Access: service.Relayed}

// query asks a node about a backend, or about all that it knows, once it has applied a log index.
type query struct {
	Server mbox.Server `json:"server,omitempty"`
	Index  uint64      `json:"index"`
}

// description is one node's view of one backend.
type description struct {
	Node     string                 `json:"node"`
	Server   mbox.Server            `json:"server"`
	Settings []admin.BackendSetting `json:"settings"`
	InFile   bool                   `json:"in_file"` // the node's configuration names it
	// The rest is a frontend's.
	Frontend   bool           `json:"frontend"`
	Authname   string         `json:"authname"`
	Namespace  mbox.Namespace `json:"namespace"`
	ProbeError string         `json:"probe_error"`
	TooOld     bool           `json:"too_old,omitempty"`
	// Adopted is only in the description of a single backend.
	Adopted map[string]string `json:"adopted,omitempty"`
}

func (d description) value(key string) string {
	if i := slices.IndexFunc(d.Settings, func(s admin.BackendSetting) bool { return s.Key == key }); i >= 0 {
		return d.Settings[i].Value
	}
	return ""
}

// describeAll returns every node's view. The nodes that respond have applied all that this one has.
func (r *Registry) describeAll(ctx context.Context, server mbox.Server) (all []description, missing map[string]string) {
	missing = map[string]string{}
	for _, reply := range callDescribe.AskAll(ctx, r.host, query{server, r.host.State().Index()}) {
		list, err := readDescriptions(reply)
		if err != nil {
			missing[reply.Node.ID] = err.Error()
		}
		all = append(all, list...)
	}
	return all, missing
}

// readDescriptions checks a node's response, because a frontend's values become lines in Cyrus's files.
func readDescriptions(reply service.Reply[[]description]) ([]description, error) {
	if reply.Err != nil {
		return nil, reply.Err
	}

	for i := range reply.Out {
		d := &reply.Out[i]
		d.Node, d.Frontend = reply.Node.ID, d.Frontend && reply.Node.Role != fsm.RoleAgent
		if !d.Frontend {
			continue
		}
		want := d.expected()
		want.Name = "any" // callers use the name that they asked about
		if _, err := cyrusconf.FromRemote(want); err != nil {
			return nil, fmt.Errorf("its settings for %.80q are invalid: %w", d.Server, err)
		}
	}
	return reply.Out, nil
}

func (r *Registry) describe(ctx context.Context, _ identity.Member, q query) (list []description, err error) {
	if err := r.host.AwaitIndex(ctx, q.Index, service.CallTimeout); err != nil {
		return nil, err
	}
	names := []mbox.Server{q.Server}
	if q.Server == "" {
		names = r.Names(InUse | Registered)
	}
	v, local, inFile := r.host.State(), r.local.Load(), r.Names(Configured|Authorized)
	for _, name := range names {
		d := description{Node: r.host.ID, Server: name, InFile: slices.Contains(inFile, name), Frontend: r.openSet() != nil}
		if d.Frontend {
			d.Settings, d.Authname = describeSettings(local, v, name), r.lookup(name).Authname
			d.Namespace, d.ProbeError, d.TooOld = local.Namespace, r.lastProbe(name), r.isTooOld(name)
		}
		if d.Frontend && q.Server != "" {
			d.Adopted = local.Adopted
		}
		d.Settings = append(d.Settings, r.describeLogins(v, name)...)
		list = append(list, d)
	}
	return list, nil
}

func describeSettings(local *Settings, v *fsm.View, name mbox.Server) (list []admin.BackendSetting) {
	set := merge(local, v, name, func(key, from string) { list = append(list, admin.BackendSetting{Key: key, Source: from}) }).For(name)
	b, _ := v.Backend(name)
	entry, _ := local.entry(name, b.FormerNames)
	values := map[string]string{"host": set.Host, "weight": strconv.Itoa(set.Weight), "drain": "no", "trust": describeTrust(set)}
	if entry.Drain || b.Drain { // set.Drain is also true while it is pending
		values["drain"] = "yes"
	}
	for _, svc := range services {
		values[svc.String()] = strconv.Itoa(set.Port(svc))
	}
	for word, policy := range tlsPolicies {
		if policy == set.TLS {
			values["tls"] = word
		}
	}
	for i := range list {
		list[i].Value = values[list[i].Key]
	}
	return list
}

func describeTrust(set backend.Settings) string {
	if len(set.Trusted) == 0 {
		return [...]string{backend.VerifyCA: "ca", backend.VerifyName: "name", backend.VerifyPin: "pin", backend.VerifyNone: "none"}[set.Verify]
	}
	var short []string
	for _, der := range set.Trusted {
		short = append(short, fingerprint([]byte(der))[:shortFingerprint])
	}
	return strings.Join(short, "+")
}

// describeLogins lists the MUPDATE identities that are bound to a backend on this node.
func (r *Registry) describeLogins(v *fsm.View, name mbox.Server) (list []admin.BackendSetting) {
	logins := r.fileLogins()
	for _, authname := range slices.Sorted(maps.Keys(logins)) {
		if slices.ContainsFunc(logins[authname], func(s mbox.Server) bool { return v.CurrentName(s) == name }) {
			list = append(list, admin.BackendSetting{Key: "login", Value: authname, Source: fromFile})
		}
	}
	if b, _ := v.Backend(name); b.Login.Authname != "" && !r.inFile(b.Login.Authname) {
		list = append(list, admin.BackendSetting{Key: "login", Value: b.Login.Authname, Source: fromRegistry})
	}
	return list
}

// summarize fills in what the registry and the nodes' descriptions say of a backend.
func summarize(out *admin.Backend, v *fsm.View, views []description) {
	b, registered := v.Backend(mbox.Server(out.Server))
	if !slices.ContainsFunc(views, func(d description) bool { return d.Frontend }) {
		views = append(views, description{Settings: describeSettings(&Settings{}, v, mbox.Server(out.Server))})
	}
	var failures []string
	for _, d := range views {
		if d.ProbeError != "" {
			failures = append(failures, d.Node+": "+d.ProbeError)
		}
		for _, s := range d.Settings {
			i := slices.IndexFunc(out.Settings, func(o admin.BackendSetting) bool { return o.Key == s.Key && o.Value == s.Value && o.Source == s.Source })
			if i < 0 {
				i, s.Nodes = len(out.Settings), []string{}
				out.Settings = append(out.Settings, s)
			}
			if d.Node != "" {
				out.Settings[i].Nodes = append(out.Settings[i].Nodes, d.Node)
			}
		}
	}
	out.Registered, out.ReplicaOf, out.Fenced = registered, string(b.ReplicaOf), b.Fence != fsm.Unfenced
	out.Zone = b.Zone
	for _, name := range b.FormerNames {
		out.FormerNames = append(out.FormerNames, string(name))
	}
	switch {
	case !b.Pending:
	case !loggedIn(v, b):
		out.Pending = "it has not logged in to MUPDATE"
	case len(failures) > 0:
		out.Pending = strings.Join(failures, "; ")
	default:
		out.Pending = "no frontend has tested it"
	}
}
