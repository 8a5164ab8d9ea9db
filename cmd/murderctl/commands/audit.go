package commands

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

// reportTimeout bounds the delay that a hung node adds to a change that does not need it.
const reportTimeout = 5 * time.Second

// audited makes a change that does not pass through the node, and reports it to the audit log. The change is made even if
// that fails: the users file is written before a node's first start. The error of change must not contain a secret.
func (c *ctl) audited(cmd *cobra.Command, a admin.Action, change func() error) error {
	begun, _ := c.reportAction(cmd, a) // the second report is complete without this one
	err := change()
	if a.Started, a.Done = begun.At, true; err != nil {
		a.Error = err.Error()
	}
	if _, lost := c.reportAction(cmd, a); lost != nil && err == nil {
		saying.Lock()
		defer saying.Unlock()
		cmd.PrintErrln("warning: the change was made, but may be missing from the audit log: " + output.Text(lost.Error()))
	}
	return err
}

// reportAction also works after an interrupt, which is a result to record.
func (c *ctl) reportAction(cmd *cobra.Command, a admin.Action) (admin.SiteEvent, error) {
	client, err := c.client()
	if err != nil {
		return admin.SiteEvent{}, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), min(c.timeout, reportTimeout))
	defer cancel()
	e, err := admin.ReportAction.Call(ctx, client, a)
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Code == http.StatusNotFound {
		return e, errors.New("--addr is not the node's admin socket")
	}
	return e, err
}

// fileEdit describes a change to a user's lines in a file.
func fileEdit(file, user, event string, details ...string) admin.Action {
	if abs, err := filepath.Abs(file); err == nil {
		file = abs
	}
	return admin.Action{Subject: user, Event: event, Details: append(details, "file "+file)}
}
