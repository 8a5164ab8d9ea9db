package jobs

import (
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
		result = "was completed"
	case action == fsm.AbortItem:
		result = "was aborted"
	case action == fsm.FailItem, counts && it.Failures+1 >= j.Limits.Attempts:
		result = "failed"
	default:
		return
	}
	subject := "the " + j.Kind + " of " + it.Name
	if cleaning {
		subject = "the clean-up after " + subject
	}
	details := strings.Join(append([]string{j.Title}, it.Resources...), ", ")
	r.host.Audit(admin.SiteEvent{Subject: subject, Text: result + " (" + details + ")", By: j.By, From: fmt.Sprint("job ", j.ID), Error: reason})
}
