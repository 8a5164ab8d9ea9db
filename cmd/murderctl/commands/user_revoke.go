package commands

import (
	"context"
	"path/filepath"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/auth"
)

// replacement returns the request for a user's new line. contents is the password, and whatever else the command sets.
func replacement(name string, old []auth.User, hash, contents string) admin.RevokeRequest {
	req := admin.RevokeRequest{User: name, New: auth.Digest(name, hash), Contents: auth.Digest(name, "contents "+contents)}
	if len(old) > 0 {
		req.Old = auth.Digest(name, old[0].Password)
	}
	return req
}

// revoking is audited for an edit after which the other frontends must refuse their copies of the old line.
func (c *ctl) revoking(cmd *cobra.Command, file string, a admin.Action, req admin.RevokeRequest, edit func() error) error {
	return c.audited(cmd, a, func() error {
		if err := edit(); err != nil || req.Old == "" && req.New == "" {
			return err
		}

		req.File, _ = filepath.Abs(file) // without it, no node uses the file
		var report admin.RevokeReport
		err := c.ask(cmd, func(ctx context.Context, client *admin.Client) (err error) {
			report, err = admin.RevokeCredential.Call(ctx, client, req)
			return err
		})

		const advice = "may accept the old credential until you copy the file: "
		if err != nil && req.Old != "" {
			cmd.PrintErrln("warning: other frontends " + advice + output.Text(err.Error()))
		}
		for _, node := range sortedKeys(report.Missing) {
			cmd.PrintErrln("warning: node " + node + " " + advice + output.Text(report.Missing[node]))
		}
		return nil
	})
}
