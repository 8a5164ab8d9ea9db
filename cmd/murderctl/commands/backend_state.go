package commands

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/mbox"
)

// backendVerdict is the column STATE of backend list for people.
func backendVerdict(b admin.Backend) string {
	h := b.Health()
	state := backendState(b)
	if h.Failing() && state != admin.BackendUnknown && (b.Pending == "" || b.ReplicaOf != "") {
		state = failingServices(h, admin.ServiceHealth.Verdict)
		if b.ReplicaOf != "" {
			state = "replica of " + b.ReplicaOf + ", " + state
		}
	}

	for _, s := range h.Services {
		if s.Verdict() == admin.VerdictSlow && !h.Out() {
			state += ", " + s.Service + " slow"
		}
	}
	return state
}

// backendState is that column for scripts, which know the states but not the verdicts.
func backendState(b admin.Backend) string {
	h := b.Health()
	switch {
	case b.Fenced:
		return admin.BackendFenced
	case b.ReplicaOf != "" && !h.Failing():
		return "replica of " + b.ReplicaOf
	case b.Pending != "" && b.ReplicaOf == "":
		return "pending"
	case h.UnknownServer() && h.Out():
		return admin.BackendUnknown
	case h.Failing():
		return failingServices(h, func(s admin.ServiceHealth) string { return s.Failure.State })
	}
	state := h.State
	if state == admin.BackendUnknown && !b.Unknown {
		state = "not used yet"
	}
	if b.Drained() {
		state += " (no new users)"
	}
	return state
}

// failingServices leaves out the others while IMAP or LMTP fails everywhere.
func failingServices(h admin.BackendHealth, word func(admin.ServiceHealth) string) string {
	var parts []string
	for _, s := range h.Services {
		if len(s.Failing) == 0 || h.Out() && s.Service != "imap" && s.Service != "lmtp" {
			continue
		}
		where := strings.ReplaceAll(admin.Few(s.Failing), ", ", "+")
		if s.Out() && len(s.Failing) > 1 {
			where = "all frontends"
		}
		parts = append(parts, s.Service+" "+word(s)+" on "+where)
	}
	return strings.Join(parts, ", ")
}

// backendNote explains a backend's state below the table, if that needs it.
func backendNote(b admin.Backend) string {
	switch h := b.Health(); {
	case b.Pending != "" && b.ReplicaOf == "" && !b.Fenced:
		return pendingNote(b)
	case h.Failing():
		return b.Server + " " + h.What + ": " + strings.TrimSuffix(h.Cause, ".") + ". " + h.Impact
	case b.Unknown && h.State == admin.BackendUnknown: // otherwise a frontend's own file names it
		return b.Server + " is an unknown server: it is neither registered nor configured"
	case b.Inherited:
		return b.Server + " is in use, but was never registered: see murderctl doctor"
	}
	return ""
}

// findBackend returns a backend as the node lists it.
func findBackend(ctx context.Context, client *admin.Client, typed string) (admin.Backend, error) {
	list, err := admin.ListBackends.Do(ctx, client)
	if err != nil {
		return admin.Backend{}, err
	}
	at := slices.IndexFunc(list.Backends, func(b admin.Backend) bool { return b.Server == typed || slices.Contains(b.FormerNames, typed) })
	if at < 0 {
		return admin.Backend{}, &admin.Error{Message: "no backend " + typed, Hint: "murderctl backend list"}
	}
	return list.Backends[at], nil
}

// listBackendUsers prints the users whose inbox is on a backend. It reads only the map, so it works during an outage.
func (c *ctl) listBackendUsers(cmd *cobra.Command, typed string) error {
	type row struct {
		Name    string `json:"name"`
		Mailbox string `json:"mailbox"`
		Server  string `json:"server"`
	}
	rows, t := []row{}, output.Table{Head: []string{"NAME"}}
	err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) error {
		b, err := findBackend(ctx, client, typed)
		if err != nil {
			return err
		}
		err = client.EachMailbox(ctx, admin.MailboxQuery{Server: b.Server}, func(m admin.Mailbox) error {
			arrived()
			if user, _ := (mbox.Namespace{}).Owner(mbox.Name(m.Name)); mbox.Name(m.Name).IsInbox() && m.State != "reserved" {
				rows = append(rows, row{string(user), m.Name, m.Server})
				t.Row(user)
			}
			return nil
		})
		t.Foot = admin.Count(len(rows), "user") + " on " + b.Server
		return err
	})
	if err != nil {
		return err
	}
	return c.show(cmd, rows, t)
}
