package backends

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/commit"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	maxWeight = 1_000_000
	// settingMUPDATEServer is the address of the coordinators that was last given to backend add.
	settingMUPDATEServer = "mupdate-server"
)

var (
	// Cyrus: a servername is a host, host:port or host:port/option.
	validName = regexp.MustCompile(`^[A-Za-z0-9_\[][A-Za-z0-9_.:/\[\]-]{0,254}$`)
	validHost = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,253}$`)
)

func invalid(format string, args ...any) error {
	return &admin.Error{Code: http.StatusBadRequest, Message: fmt.Sprintf(format, args...)}
}

// current returns the latest state, or why this node cannot change the registry.
func (r *Registry) current(ctx context.Context) (*fsm.View, error) {
	return r.Admin(ReachInService).Latest(ctx)
}

// spelling returns a typed servername as the cluster has it: locations are case-sensitive, host names are not.
func (r *Registry) spelling(typed string) (name mbox.Server, known bool) {
	all := append(r.Names(InUse|Registered|Authorized|EverLoggedIn), r.host.State().Inherited()...)
	slices.Sort(all)
	if name, known = names.Same(slices.Compact(all), typed); !known {
		name = mbox.Server(strings.TrimSpace(typed))
	}
	return name, known
}

func checkName(name mbox.Server) error {
	if !validName.MatchString(string(name)) {
		return invalid("%.80q is not a servername: give the backend's host name, as in \"servername\" in its imapd.conf", name)
	}
	return nil
}

// record returns a backend's record, or a new one with Index 0.
func record(v *fsm.View, name mbox.Server) (fsm.Backend, error) {
	if now := v.CurrentName(name); now != name {
		return fsm.Backend{}, &admin.Error{Code: http.StatusConflict, Message: fmt.Sprintf("%s has been renamed to %s", name, now),
			Hint: fmt.Sprintf("to use the name for another server: murderctl backend set %s --drop-name %s", admin.ShellWord(string(now)), admin.ShellWord(string(name)))}
	}
	if b, ok := v.Backend(name); ok {
		return b, nil
	}
	return fsm.Backend{Name: name, Pending: records(v, name) == 0}, nil
}

func records(v *fsm.View, name mbox.Server) int {
	n, _ := v.Count(name)
	return n
}

// find returns the record of a backend that is known from any source, registered or not.
func (r *Registry) find(ctx context.Context, typed string) (*fsm.View, fsm.Backend, error) {
	v, err := r.current(ctx)
	if err != nil {
		return nil, fsm.Backend{}, err
	}
	name, known := r.spelling(typed)
	b, err := record(v, name)
	if err == nil && !known && (name == "" || len(r.filesNaming(ctx, name)) == 0) {
		err = &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("there is no backend %.80q", name),
			Hint: "murderctl backend list shows the backends, and murderctl backend add registers a new one"}
	}
	return v, b, err
}

// filesNaming returns the nodes whose configuration files name a backend.
func (r *Registry) filesNaming(ctx context.Context, name mbox.Server) (nodes []string) {
	views, _ := r.describeAll(ctx, name) // a node that does not respond is left out
	for _, d := range views {
		if d.InFile {
			nodes = append(nodes, d.Node)
		}
	}
	return nodes
}

// awaitNodes waits until all nodes have a change, and returns those that have not confirmed it.
func (r *Registry) awaitNodes(ctx context.Context, name mbox.Server) map[string]string {
	_, missing := r.describeAll(ctx, name) // the change is committed either way
	return missing
}

// retry repeats an attempt whose records changed after it had read them: the leader and logins also write them.
func retry(attempt func() error) (err error) {
	for range 5 {
		var refused *commit.RefusedError
		if err = attempt(); !errors.As(err, &refused) || refused.Refusal != fsm.RefusedChanged {
			break
		}
	}
	return err
}

// update changes the record of a known backend, and registers it if necessary.
func (r *Registry) update(ctx context.Context, typed string, change func(*fsm.View, *fsm.Backend) error) (b fsm.Backend, err error) {
	err = retry(func() (err error) {
		var v *fsm.View
		if v, b, err = r.find(ctx, typed); err != nil {
			return err
		}
		if err := change(v, &b); err != nil {
			return err
		}
		identified := b.Host != "" || len(b.Certificates) > 0 // by the operator
		if err := r.checkApproved(v, b.Name); err != nil && !identified {
			return err
		}
		return r.host.Propose(ctx, fsm.PutBackend{Backend: b})
	})
	return b, err
}

func (r *Registry) add(ctx context.Context, req admin.BackendAddition) (out admin.BackendCredentials, err error) {
	mupdateServer, err := parseMUPDATEServer(req.MUPDATEServer)
	if err != nil {
		return out, err
	}
	var b fsm.Backend
	err = retry(func() error {
		v, err := r.current(ctx)
		if err != nil {
			return err
		}
		name, _ := r.spelling(req.Server)
		if b, err = record(v, name); err != nil {
			return err
		}
		if b.Login.Authname != "" {
			return &admin.Error{Code: http.StatusConflict, Cause: admin.CodeRegistered, Message: fmt.Sprintf("%s is registered already", name),
				Hint: "murderctl backend set changes it, and murderctl backend rotate-password gives it a new password"}
		}
		if err := cmp.Or(checkName(name), applyChange(&b, req.BackendChange), changeZone(v, &b, req.Zone)); err != nil {
			return err
		}
		b.Login.Authname = r.newAuthname(v, name)
		if out.Password, err = newPassword(&b.Login, 0); err != nil {
			return err
		}
		if mupdateServer != "" {
			if err := r.host.Propose(ctx, fsm.SetSetting{Key: settingMUPDATEServer, Value: mupdateServer}); err != nil {
				return err
			}
		}
		return r.host.Propose(ctx, fsm.PutBackend{Backend: b})
	})
	if err != nil {
		return admin.BackendCredentials{}, err
	}
	r.host.Log.Info("backend added", "backend", string(b.Name), "by", req.By)
	out.Server, out.Authname = string(b.Name), b.Login.Authname
	views, missing := r.describeAll(ctx, b.Name) // the password must be returned either way
	out.Missing = missing
	r.writeCyrusConf(&out, mupdateServer, views)
	if r.host.State().Fenced(b.Name) {
		out.Notes = append(out.Notes, fmt.Sprintf("%s has failed over and is still fenced, because it may have old data. Even if its disks are empty, %s.",
			b.Name, liftFence(b.Name)))
	}
	return out, nil
}

func (r *Registry) change(ctx context.Context, req admin.BackendChange) (admin.BackendList, error) {
	b, err := r.update(ctx, req.Server, func(v *fsm.View, b *fsm.Backend) error {
		return cmp.Or(applyChange(b, req), changeZone(v, b, req.Zone))
	})
	if err != nil {
		return admin.BackendList{}, err
	}
	r.host.Log.Info("backend changed", "backend", string(b.Name), "by", req.By)
	v := r.host.State()
	if b, _ := v.Backend(b.Name); b.Pending && loggedIn(v, b) {
		r.admit(ctx, b) // so that the response says whether the change has helped
	}
	views, missing := r.describeAll(ctx, b.Name)
	c := v.Server(b.Name)
	out := admin.Backend{Server: string(b.Name), Mailboxes: c.Active, Reserved: c.Reserved}
	summarize(&out, r.host.State(), views)
	return admin.BackendList{Backends: []admin.Backend{out}, Missing: missing}, nil
}

func applyChange(b *fsm.Backend, c admin.BackendChange) (err error) {
	if c.Host != nil {
		if b.Host, err = parseHost(*c.Host); err != nil {
			return err
		}
	}
	for i, port := range []*int{c.IMAP, c.LMTP, c.POP3, c.Sieve, c.NNTP, c.HTTP} {
		if port == nil {
			continue
		}
		if *port < 0 || *port > 65535 {
			return invalid("%d is not a port for %s: want 1 to 65535, or 0 for the default", *port, services[i])
		}
		*portOf(&b.Ports, services[i]) = uint32(*port)
	}
	if c.TLS != nil {
		b.TLS = strings.ToLower(*c.TLS)
		if _, ok := tlsPolicies[b.TLS]; !ok && b.TLS != "" {
			return invalid("unknown TLS mode %.40q: want starttls, implicit or none", *c.TLS)
		}
	}
	if c.Weight != nil {
		if *c.Weight < 0 || *c.Weight > maxWeight {
			return invalid("the weight must be 1 to %d, or 0 for the default", maxWeight)
		}
		b.Weight = uint32(*c.Weight)
	}
	if c.Drain != nil {
		b.Drain = *c.Drain
	}
	if c.Order != nil {
		b.Login.Order = strings.ToLower(*c.Order)
		if _, err := mbox.ParseOrder(b.Login.Order); err != nil {
			return invalid("%v", err)
		}
	}
	for _, name := range c.DropNames {
		i := slices.IndexFunc(b.FormerNames, func(s mbox.Server) bool { return strings.EqualFold(string(s), name) })
		if i < 0 {
			return invalid("%.80q is not a former name of %s", name, b.Name)
		}
		b.FormerNames = slices.Delete(slices.Clone(b.FormerNames), i, i+1)
	}
	return changeTrust(b, c)
}

func parseHost(typed string) (string, error) {
	host := strings.TrimSpace(typed)
	if addr, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return addr.String(), nil
	}
	if host != "" && !validHost.MatchString(host) {
		return "", invalid("%.80q is not a host name or an IP address; ports have their own flags, such as --imap", typed)
	}
	return host, nil
}

// parseMUPDATEServer adds the port if it is missing: Debian's /etc/services does not know MUPDATE, and Cyrus ignores
// mupdate_port.
func parseMUPDATEServer(typed string) (string, error) {
	if typed == "" {
		return "", nil
	}
	address, implicit := strings.CutSuffix(strings.TrimSpace(typed), "/tls")
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = address, "3905"
	}
	host, err = parseHost(host)
	if _, badPort := netip.ParseAddrPort("0.0.0.0:" + port); err != nil || badPort != nil || host == "" {
		return "", invalid("%.80q is not a MUPDATE server: want one HOST or HOST:PORT", typed)
	}
	if address = net.JoinHostPort(host, port); implicit {
		address += "/tls"
	}
	return address, nil
}

func (r *Registry) remove(ctx context.Context, req admin.BackendRemoval) (report admin.BackendReport, err error) {
	err = retry(func() error {
		v, b, err := r.find(ctx, req.Server)
		if err != nil {
			return err
		}
		if n := records(v, b.Name); n > 0 {
			hint := fmt.Sprintf("stop new users with murderctl backend cordon %s, then move or delete what "+
				"murderctl mailbox list --server %[1]s shows; to keep them on the server, see murderctl backend leave --help", admin.ShellWord(b.Name))
			if slices.Contains(r.onlyInherited(v), b.Name) { // cordon would register it
				hint = "if you do not run this server: " + admin.Suggest("backend withdraw", b.Name) + "; otherwise " + hint
			}
			return &admin.Error{Code: http.StatusConflict, Hint: hint,
				Message: fmt.Sprintf("%s still holds %s", b.Name, admin.Count(n, "mailbox"))}
		}
		if err := CheckNoMoves(v, b.Name); err != nil {
			return err
		}
		report = admin.BackendReport{Server: string(b.Name), Plan: fmt.Sprintf("%s is removed from the registry", b.Name)}
		if b.Login.Authname != "" {
			report.Plan += ", and its MUPDATE password stops working"
		}
		staysFenced := v.Serving(b.Name) != b.Name
		switch {
		case staysFenced:
			report.Plan += ". It stays fenced, also if it is added again, until murderctl backend return has checked its data"
		case b.Standby():
			report.Plan += ". It is then no longer fenced or known as a replica, so never start it with its old data"
		}
		if nodes := r.filesNaming(ctx, b.Name); len(nodes) > 0 && !staysFenced {
			report.Notes = []string{fmt.Sprintf("It can still get new users, because the configuration files of %s name it: remove those entries and reload murderd.",
				strings.Join(nodes, ", "))}
		}
		if !req.Apply {
			return nil
		}
		if err := r.updatePairs(ctx, nil); err != nil { // it may be added again with its sync log
			return err
		}
		return r.host.Propose(ctx, fsm.RemoveBackend{Name: b.Name, IfIndex: b.Index})
	})
	if err == nil && req.Apply {
		r.host.Log.Info("backend removed", "backend", report.Server, "by", req.By)
		report.Applied, report.Missing = true, r.awaitNodes(ctx, mbox.Server(report.Server))
	}
	return report, err
}

func (r *Registry) checkChange(ctx context.Context, req admin.BackendChange) (admin.ChangeCheck, error) {
	v, b, err := r.find(ctx, req.Server)
	if err != nil {
		return admin.ChangeCheck{}, err
	}

	stored, _ := v.Backend(b.Name)
	err = cmp.Or(applyChange(&b, req), changeZone(v, &b, req.Zone))
	return admin.ChangeCheck{Changed: !reflect.DeepEqual(b, stored)}, err
}
