package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/mbox"
)

const (
	forgetLimit = time.Hour
	// maxForgetNames is how many names a report lists.
	maxForgetNames = 1000
)

// ForgetRequest asks to remove the records of a backend's missing mailboxes.
type ForgetRequest struct {
	Server string `json:"server"`
	Name   string `json:"name,omitempty"` // only this mailbox and those below it
	// Apply needs the Fingerprint of the plan. Without Apply the report only says what would be removed.
	Apply       bool   `json:"apply,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	By          string `json:"by,omitempty"` // who, for the history
}

// ForgetReport is what is, or would be, removed.
type ForgetReport struct {
	Server    string   `json:"server"`
	Mailboxes int      `json:"mailboxes"`
	Inboxes   int      `json:"inboxes"` // among them
	Names     []string `json:"names"`   // the first 1000
	// Claimed is how many missing mailboxes are kept because another backend has a copy.
	Claimed     int    `json:"claimed"`
	Plan        string `json:"plan"`
	Fingerprint string `json:"fingerprint"`
	Applied     bool   `json:"applied"`
	Removed     int    `json:"removed"` // fewer than Mailboxes if some came back meanwhile

	renames map[mbox.Name]mbox.Name // for the replica
}

// standbyFinder knows the copies on replicas and fenced backends.
type standbyFinder interface {
	// StandbyCopies returns which of a backend's mailboxes each has, and those that cannot be asked.
	StandbyCopies(context.Context, mbox.Server, []mbox.Name) (has map[mbox.Server][]mbox.Name, unknown []mbox.Server)
	// LostRenames returns the present names of those missing mailboxes that only the replica still has under the old ones.
	LostRenames(context.Context, mbox.Server, []mbox.Name) map[mbox.Name]mbox.Name
	// RepeatRenames applies them to the backend's replica.
	RepeatRenames(context.Context, mbox.Server, map[mbox.Name]mbox.Name) error
}

// Forget is the endpoint of ForgetRoutes.
var Forget = admin.Endpoint[ForgetRequest, ForgetReport]{Method: "POST", Path: "/v1/forget", Event: "cleared of its missing mailboxes", Access: admin.AccessAdmin, Timeout: forgetLimit,
	Summary: "Plan or apply the removal of the records of a backend's missing mailboxes."}

// ForgetRoutes returns the route of Forget. awaitsRepair reports a restored backend, which may have a missing mailbox under its
// earlier name.
func ForgetRoutes(o *Operator, standbys standbyFinder, awaitsRepair func(mbox.Server) bool) []admin.Route {
	return []admin.Route{Forget.Handle(func(ctx context.Context, req ForgetRequest) (ForgetReport, error) {
		if awaitsRepair(mbox.Server(req.Server)) {
			return ForgetReport{}, outcome.Refuse("%s was restored from a backup, and its repair or failover may bring the mailboxes back: see murderctl doctor", req.Server)
		}
		return o.forget(ctx, standbys, req)
	})}
}

func (o *Operator) forget(ctx context.Context, standbys standbyFinder, req ForgetRequest) (ForgetReport, error) {
	if _, err := o.node.Barrier(ctx); err != nil {
		return ForgetReport{}, err
	}
	report, records, err := planForget(ctx, o.node.State(), standbys, req)
	if err != nil || !req.Apply {
		return report, err
	}
	if req.Fingerprint != report.Fingerprint {
		return ForgetReport{}, outcome.Refuse("the missing mailboxes of %s have changed since the plan was made: review the new plan", req.Server)
	}
	if err := standbys.RepeatRenames(ctx, mbox.Server(req.Server), report.renames); err != nil {
		return ForgetReport{}, fmt.Errorf("no record was removed; repeat the command: %w", err)
	}

	by := mbox.Session{ID: mbox.RepairSession + o.id, Identity: strings.TrimSpace(repairIdentity + " " + req.By), Peer: o.id}
	report.Removed, err = brake.Forget(ctx, directory{o.node}, records, by)
	o.log.Warn("missing mailboxes forgotten by an operator", "backend", req.Server, "removed", report.Removed, "by", req.By, "err", err)
	if err != nil {
		return ForgetReport{}, fmt.Errorf("%d of %d records were removed; repeat the command for the rest: %w", report.Removed, len(records), err)
	}
	report.Applied = true
	return report, nil
}

func planForget(ctx context.Context, v *fsm.View, standbys standbyFinder, req ForgetRequest) (ForgetReport, []mbox.Entry, error) {
	report, server := ForgetReport{Server: req.Server}, mbox.Server(req.Server)
	missing := slices.DeleteFunc(brake.Missing(v)[server], func(e mbox.Entry) bool {
		return req.Name != "" && string(e.Name) != req.Name && !e.Name.Below(mbox.Name(req.Name))
	})
	if len(missing) == 0 {
		return report, nil, nothingMissing(v, req)
	}
	// Their mail would bounce although a copy exists.
	records := slices.DeleteFunc(slices.Clone(missing), func(e mbox.Entry) bool { return len(v.Conflict(e.Name)) > 0 })
	var remedies []string
	if len(records) < len(missing) {
		remedies = append(remedies, "murderctl mailbox conflicts lists them, and murderctl mailbox resolve gives them to that backend")
	}
	report.renames = standbys.LostRenames(ctx, server, namesOf(records))
	lost := slices.DeleteFunc(namesOf(records), func(name mbox.Name) bool { return report.renames[name] != "" })
	copies, unknown := standbys.StandbyCopies(ctx, server, lost)
	copied := map[mbox.Name]bool{}
	for _, holder := range slices.Sorted(maps.Keys(copies)) {
		remedies = append(remedies, fmt.Sprintf("%s has %s; %s", holder, someNames(copies[holder]), useStandby(v, server, holder)))
		for _, name := range copies[holder] {
			copied[name] = true
		}
	}
	records = slices.DeleteFunc(records, func(e mbox.Entry) bool { return copied[e.Name] })
	if report.Claimed = len(missing) - len(records); len(records) == 0 {
		return report, nil, outcome.Refuse("another backend has a copy of all %d missing mailboxes: %s", report.Claimed, strings.Join(remedies, "; "))
	}
	digest := sha256.New()
	for _, e := range records {
		digest.Write(fmt.Appendf(nil, "%q %d %q\n", e.Name, e.Index, report.renames[e.Name]))
		if e.Name.IsInbox() {
			report.Inboxes++
		}
		if len(report.Names) < maxForgetNames {
			report.Names = append(report.Names, string(e.Name))
		}
	}
	report.Mailboxes, report.Fingerprint = len(records), hex.EncodeToString(digest.Sum(nil))
	report.Plan = fmt.Sprintf("the map forgets %s that %s lacks, including %s (%s). Their mail bounces from then on",
		admin.Count(len(records), "mailbox"), req.Server, admin.Count(report.Inboxes, "inbox"), someNames(namesOf(records)))
	if len(report.renames) > 0 {
		first := slices.MinFunc(slices.Collect(maps.Keys(report.renames)), mbox.OrderDB.Compare)
		report.Plan += fmt.Sprintf(". %s has renamed or deleted %d of them without telling the map (%s is now %s), and its replica will do the same. "+
			"Other folders and the rights may be unchanged: afterwards, see docs/guides/mailboxes.md#if-a-change-stops-halfway",
			req.Server, len(report.renames), first, report.renames[first])
	}
	if report.Claimed > 0 {
		report.Plan += fmt.Sprintf(". %d more are kept because another backend has a copy: %s", report.Claimed, strings.Join(remedies, "; "))
	}
	if v.Fenced(server) {
		report.Plan += ". Copies that the failover has set aside are kept: afterwards, check whose they are, and restore them with murderctl mailbox undelete"
	}
	for _, holder := range unknown {
		report.Plan += fmt.Sprintf(". This node cannot ask %s, which may have them: unless its disks are lost, start it and repeat this on a coordinator", holder)
	}
	return report, records, nil
}

// useStandby says how the copies on a replica or a fenced backend replace what server lacks.
func useStandby(v *fsm.View, server, holder mbox.Server) string {
	switch {
	case holder == server:
		return "murderctl backend return " + admin.ShellWord(holder) + " copies them"
	case v.Fenced(holder):
		return "murderctl backend return " + admin.ShellWord(holder) + " --restore-missing copies those whose owner it can confirm"
	}
	return fmt.Sprintf("if %s cannot be restored, stop it and run murderctl backend fail-over %s", server, admin.ShellWord(server))
}

func nothingMissing(v *fsm.View, req ForgetRequest) error {
	err := &admin.Error{Code: http.StatusNotFound, Message: fmt.Sprintf("no mailbox is missing on %s", req.Server),
		Hint: "a backend reports what it lacks with ctl_mboxlist -m; murderctl mailbox remove-record removes any single record"}
	switch records, missing := v.Count(mbox.Server(req.Server)); {
	case records == 0:
		err.Message, err.Hint = fmt.Sprintf("the map has no mailbox on %s", req.Server), "murderctl backend list shows the server names"
	case missing > 0:
		err.Message = fmt.Sprintf("neither %s nor a mailbox below it is missing on %s", req.Name, req.Server)
		err.Hint = "names are internal (user.jane, not user/jane): murderctl mailbox list --state missing"
	}
	return err
}

// directory is a Node as package brake needs it.
type directory struct{ Node }

func (d directory) View() mbox.View { return d.State() }
