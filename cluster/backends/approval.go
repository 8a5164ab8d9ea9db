package backends

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// Learners write the map and the notes of logins, so neither proves that a server belongs to this site. A server that
// nothing else names is unknown: it gets no connection, and its mail is deferred.

// maxServerFindings keeps a node's status small, however many names the map has.
const maxServerFindings = 50

func (r *Registry) unknown(v *fsm.View, name mbox.Server) bool {
	name = v.CurrentName(name)
	return !v.Approved(name) && !r.inOwnFile(name)
}

func (r *Registry) inOwnFile(name mbox.Server) bool {
	_, configured := r.local.Load().Servers[name]
	return configured || slices.Contains(r.admin.Load().Named, name)
}

// approved is Names without the unknown servers.
func (r *Registry) approved(from Source) []mbox.Server {
	names, v := r.Names(from), r.host.State()
	return slices.DeleteFunc(names, func(name mbox.Server) bool { return r.unknown(v, name) })
}

// onlyInherited returns the servers that would be unknown if they had not been inherited.
func (r *Registry) onlyInherited(v *fsm.View) []mbox.Server {
	return slices.DeleteFunc(v.Inherited(), func(name mbox.Server) bool { return v.Configured(name) || r.inOwnFile(name) })
}

// checkApproved keeps a command such as cordon from registering an unknown server as a side effect.
func (r *Registry) checkApproved(v *fsm.View, name mbox.Server) error {
	if !r.unknown(v, name) {
		return nil
	}
	return &admin.Error{Code: http.StatusConflict, Hint: admin.UnknownServerAdvice(string(name)),
		Message: fmt.Sprintf("%.80q is an unknown server, and this command would register it", name)}
}

// announceConfigured tells the frontends which servers this coordinator's configuration names.
func (r *Registry) announceConfigured(ctx context.Context) {
	if r.host.Role != identity.Coordinator {
		return
	}
	for tick := time.Tick(time.Second); ; {
		if change, due := nextAnnouncement(r.host.State(), r.host.ID, r.admin.Load().Named); due {
			limited, cancel := context.WithTimeout(ctx, recordTimeout)
			if err := r.host.Propose(limited, change); err != nil {
				r.host.Log.Debug("cannot announce the configured backends; retrying", "err", err)
			}
			cancel()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// nextAnnouncement updates a coordinator's own list. Only after that does it delete the lists of removed coordinators,
// so that a recovered cluster is never without one.
func nextAnnouncement(v *fsm.View, self string, named []mbox.Server) (change fsm.SetSetting, due bool) {
	if _, member := v.Node(self); !member {
		return change, false
	}
	own := fsm.SetSetting{Key: fsm.SettingConfigured + self, Value: fsm.JoinServers(named)}
	if v.Setting(own.Key) != own.Value {
		return own, true
	}

	for s := range v.Settings {
		id, isList := strings.CutPrefix(s.Key, fsm.SettingConfigured)
		if n, member := v.Node(id); isList && (!member || n.Role != fsm.RoleCoordinator) {
			return fsm.SetSetting{Key: s.Key, IfIndex: s.Index}, true
		}
	}
	return change, false
}

// inheritedFindings lists the inherited servers on the leader. Frontends report the unknown ones, as outages.
func (r *Registry) inheritedFindings() (list []admin.Finding) {
	if !r.host.Member() || r.host.Leader() != r.host.ID {
		return nil
	}
	servers := r.onlyInherited(r.host.State())
	for _, name := range servers[:min(len(servers), maxServerFindings)] {
		list = append(list, inheritedFinding(name))
	}
	if more := len(servers) - len(list); more > 0 {
		last := &list[len(list)-1]
		last.Detail += fmt.Sprintf("; murderctl backend list shows %d more", more)
	}
	return list
}

func inheritedFinding(name mbox.Server) admin.Finding {
	return admin.Finding{Level: admin.LevelNotice, Kind: "unregistered", Subject: string(name),
		Detail: "was never registered; it gets the frontends' password because it was in use before an upgrade, " +
			"migration or restore",
		Diagnosis: admin.Diagnose("inherited", "Server "+string(name)+" was never registered",
			admin.Run(admin.Suggest("backend withdraw", name)).When("if you do not run this server"),
			admin.Run(admin.Suggest("backend add", name)).When("only if you do"))}
}

// withdraw makes an inherited server unknown.
func (r *Registry) withdraw(ctx context.Context, req admin.BackendRemoval) (report admin.BackendReport, err error) {
	err = retry(func() error {
		v, b, err := r.find(ctx, req.Server)
		if err != nil {
			return err
		}
		if err := r.checkWithdrawal(v, b.Name); err != nil {
			return err
		}

		report = admin.BackendReport{Server: string(b.Name), Mailboxes: records(v, b.Name)}
		report.Plan = fmt.Sprintf("Frontends disconnect from %s, and send it no password any more. Mail for its %s is deferred",
			b.Name, admin.Count(report.Mailboxes, "mailbox"))
		report.Notes = []string{"If it is not your server, change the passwords: docs/runbooks/compromise.md"}
		if nodes := r.filesNaming(ctx, b.Name); len(nodes) > 0 {
			report.Notes = append(report.Notes, fmt.Sprintf("It stays in use while the configuration files of %s name it: "+
				"remove those entries and reload murderd.", strings.Join(nodes, ", ")))
		}
		if !req.Apply {
			return nil
		}
		rest := slices.DeleteFunc(v.Inherited(), func(name mbox.Server) bool { return name == b.Name })
		return r.host.Propose(ctx, v.SetInherited(rest))
	})
	if err == nil && req.Apply {
		r.host.Log.Warn("backend withdrawn", "backend", report.Server, "by", req.By)
		report.Applied, report.Missing = true, r.awaitNodes(ctx, mbox.Server(report.Server))
	}
	return report, err
}

func (r *Registry) checkWithdrawal(v *fsm.View, name mbox.Server) error {
	switch _, registered := v.Backend(name); {
	case registered:
		return outcome.Refuse("%s is registered: see murderctl backend remove", name)
	case v.Configured(name) || r.inOwnFile(name):
		return outcome.Refuse("a coordinator's configuration names %s: remove it from [backends.servers] and [mupdate] "+
			"on every node, reload murderd, and repeat this command", name)
	}
	return nil
}
