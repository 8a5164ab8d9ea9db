package jobs

import (
	"cmp"
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
)

// auditEnd records the result of an item if a committed action has ended it. The record of the request says only that the
// job was started. it is the row before the action.
func (r *Runner) auditEnd(j fsm.Job, it fsm.JobItem, action fsm.ItemAction, reason string) {
	counts := action == fsm.RetryItem || action == fsm.ExpireItem && !it.Pinned
	cleaning := it.State == fsm.ItemCleaning
	var result string
	switch {
	case action == fsm.FinishItem, action == fsm.RetainItem && !cleaning:
		result = "completed"
	case action == fsm.AbortItem:
		result, reason = "did not complete", cmp.Or(reason, "aborted")
	case action == fsm.FailItem, counts && it.Failures+1 >= j.Limits.Attempts:
		result = "failed"
	default:
		return
	}
	// The kind is part of the text, by which a full log drops records: a large drain must not push out a failover.
	work := "its " + j.Kind
	if cleaning {
		work = "the clean-up after " + work
	}
	details := strings.Join(append([]string{j.Title}, it.Resources...), ", ")
	r.host.Audit(admin.SiteEvent{Subject: subjectOf(it.Name), Text: result + " " + work + " (" + details + ")", By: j.By, From: fmt.Sprint("job ", j.ID), Error: reason})
}

// subjectOf returns the mailbox or backend of an item. A backend's is named *KIND/BACKEND or BACKEND/*, unlike any mailbox.
func subjectOf(item string) string {
	if kind, backend, ok := strings.Cut(item, "/"); ok && strings.HasPrefix(kind, "*") {
		return backend
	}
	return strings.TrimSuffix(item, "/*")
}
