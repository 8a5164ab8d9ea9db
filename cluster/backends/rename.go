package backends

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

func (r *Registry) rename(ctx context.Context, req admin.BackendRename) (report admin.BackendReport, err error) {
	err = retry(func() error {
		v, old, err := r.find(ctx, req.Old)
		if err != nil {
			return err
		}
		if r.migrating(v) {
			return outcome.Refuse("the old MUPDATE master would keep the old locations: finish the migration before renaming a backend")
		}
		if err := checkUnpaired(v, old.Name, mbox.Server(strings.TrimSpace(req.New))); err != nil {
			return err
		}
		if err := checkNoActiveMoves(v, old.Name); err != nil {
			return err
		}
		b, err := renamed(v, old, req)
		if err != nil {
			return err
		}
		keepsAddress := b.Index == 0 && req.Host == ""
		if err := r.checkApproved(v, old.Name); err != nil && keepsAddress {
			return err
		}
		report = admin.BackendReport{Server: string(b.Name), Mailboxes: records(v, old.Name)}
		report.Plan = fmt.Sprintf("The location of %s changes from %s to %s. No mail is moved or deleted. Frontends connect to %s, "+
			"unless their files name another host", admin.Count(report.Mailboxes, "mailbox"), old.Name, b.Name, backend.Settings{Host: b.Host}.For(b.Name).Host)
		if req.Merge {
			report.Plan += fmt.Sprintf(". The %d mailboxes on %s count as being on the same server", records(v, b.Name), b.Name)
		}
		report.Notes = []string{fmt.Sprintf("Set \"servername: %s\" in its imapd.conf at any time: the cluster accepts both names. "+
			"With sasldb, first create its accounts in the realm %[1]s.", b.Name)}
		report.Notes = append(report.Notes, certificateNotes(old.Name, b)...)
		if !req.Apply {
			return nil
		}
		return r.host.Propose(ctx, fsm.RenameBackend{Old: old.Name, OldIndex: old.Index, Backend: b})
	})
	if err == nil && req.Apply {
		r.host.Log.Warn("backend renamed", "from", req.Old, "backend", report.Server, "mailboxes", report.Mailboxes, "by", req.By)
		report.Applied, report.Missing = true, r.awaitNodes(ctx, mbox.Server(report.Server))
	}
	return report, err
}

// certificateNotes warns if a rename removes the old name from those that a public certificate may have.
func certificateNotes(old mbox.Server, b fsm.Backend) []string {
	name := backend.Settings{}.For(old).Host
	if strings.EqualFold(b.Host, name) || len(b.Certificates) > 0 || b.TLS == "none" {
		return nil
	}
	return []string{fmt.Sprintf("A certificate from a public CA that is only for %s is refused under the new name, which "+
		"stops the backend's mail service. See docs/guides/backends.md#rename-a-backend.", name)}
}

// renamed returns the record that replaces old.
func renamed(v *fsm.View, old fsm.Backend, req admin.BackendRename) (b fsm.Backend, err error) {
	name := mbox.Server(strings.TrimSpace(req.New))
	if err := checkName(name); err != nil {
		return b, err
	}
	if name == old.Name {
		return b, invalid("the old and the new name are the same")
	}
	if owner := v.CurrentName(name); owner != name && owner != old.Name {
		_, err := record(v, name)
		return b, err
	}
	existing, registered := v.Backend(name)
	if n := records(v, name); (registered || n > 0) && !req.Merge {
		return b, &admin.Error{Code: http.StatusConflict, Message: fmt.Sprintf("%s is a backend already, with %s", name, admin.Count(n, "mailbox")),
			Hint: fmt.Sprintf("add --merge only if it is the same server as %s; otherwise mail for one of them becomes unreachable", old.Name)}
	}
	if b = old; registered {
		b = existing
		b.Login, b.Zone = cmp.Or(b.Login, old.Login), cmp.Or(b.Zone, old.Zone)
		b.Sync, b.Policy = cmp.Or(b.Sync, old.Sync), cmp.Or(b.Policy, old.Policy)
		b.FormerNames, b.Pending = slices.Concat(b.FormerNames, old.FormerNames), b.Pending && old.Pending
	} else if b.Host == "" {
		keepAddress(&b)
	}
	b.FormerNames = append(slices.DeleteFunc(slices.Clone(b.FormerNames), func(s mbox.Server) bool { return s == name }), old.Name)
	b.Name, b.Index = name, existing.Index
	if req.Host != "" {
		b.Host, err = parseHost(req.Host)
	}
	return b, err
}

// keepAddress stores the address that a backend's name implies: the new name may not resolve yet.
func keepAddress(b *fsm.Backend) {
	implied := backend.Settings{}.For(b.Name)
	b.Host, b.Ports.IMAP = implied.Host, cmp.Or(b.Ports.IMAP, uint32(implied.Ports[backend.IMAP]))
	if implied.TLS == backend.Implicit {
		b.TLS = "implicit"
	}
}
