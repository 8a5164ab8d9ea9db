package commands

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/safejson"
)

// newClusterStatus is "node list" under the name that the manual of 0.6.0 uses.
func newClusterStatus(c *ctl) *cobra.Command {
	cmd := newNodeList(c)
	cmd.Use, cmd.Hidden = "status", true
	cmd.Long = "This is an older name of \"murderctl node list\".\n\n" + cmd.Long
	return cmd
}

func newNodeList(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "Show the leader and the state and lag of every node", Args: cobra.NoArgs,
		Long: "-o wide shows more columns. With --watch, -o json prints one object per line.\n" +
			"In JSON and plain output, a node with the role \"both\" is a coordinator.",
		Example: "  murderctl node list\n" +
			"  murderctl node list -o wide --watch",
	}
	watch := cmd.Flags().Bool("watch", false, "refresh until Ctrl-C")
	every := cmd.Flags().Duration("every", 2*time.Second, "refresh interval for --watch")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		show := func(ctx context.Context, client *admin.Client) error {
			s, err := client.Status(ctx)
			if err != nil {
				return err
			}
			if *watch && c.format == string(output.JSONFormat) {
				return safejson.NewEncoder(cmd.OutOrStdout()).Encode(s)
			}
			c.showConfiguredRoles(s.Nodes)
			return c.show(cmd, s, statusTable(s, c.format == string(output.WideFormat)))
		}
		if !*watch {
			return c.ask(cmd, show)
		}
		return c.again(cmd, *every, show)
	}
	return cmd
}

// showConfiguredRoles leaves JSON and plain output alone, because scripts select the coordinators by their role.
func (c *ctl) showConfiguredRoles(nodes []admin.NodeStatus) {
	if !output.Format(c.format).ForPeople() {
		return
	}
	for i, n := range nodes {
		nodes[i].Role = n.ConfiguredRole()
	}
}

// again asks until it is interrupted. A node that does not answer at the moment is what is being watched for.
func (c *ctl) again(cmd *cobra.Command, every time.Duration, f func(context.Context, *admin.Client) error) error {
	if every <= 0 {
		return usageError{fmt.Errorf("--every %v: want a positive duration", every)}
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		if output.Format(c.format).ForPeople() {
			clearScreen(cmd.OutOrStdout())
			fmt.Fprintln(cmd.OutOrStdout(), time.Now().Format(time.DateTime))
		}
		err := c.ask(cmd, f)
		if usage, ok := err.(usageError); ok {
			return usage
		}
		if err != nil && cmd.Context().Err() == nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "murderctl: "+err.Error())
		}
		select {
		case <-tick.C:
		case <-cmd.Context().Done():
			return nil // Ctrl-C is the way to end it
		}
	}
}

func clearScreen(w io.Writer) {
	if f, ok := w.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		io.WriteString(w, "\x1b[H\x1b[2J")
	}
}

func statusTable(s admin.Status, wide bool) output.Table {
	t := output.Table{Head: []string{"NODE", "ROLE", "ADDRESS", "RAFT", "STATE", "APPLIED", "LAG", "MAILBOXES", "VERSION", "DIGEST"}}
	if wide {
		t.Head = append(t.Head, "TERM", "LAST", "COMMIT", "GOSSIP", "SPEAKS", "CERTIFICATE UNTIL")
	}
	var zones, tieBreakers []string
	for _, n := range s.Nodes {
		zones = append(zones, n.Zone)
		if n.TieBreaker {
			tieBreakers = append(tieBreakers, n.ID)
		}
		raft := join(n.Suffrage, n.Raft)
		switch {
		case n.Error != "":
			row := []any{n.ID, n.Role, n.Address, n.Suffrage, "unreachable", "", "", "", "", ""}
			if wide {
				row = append(row, "", "", "", n.Gossip, "", "")
			}
			t.Row(row...)
			continue
		case n.Raft == "leader":
			raft = "LEADER"
		}
		state := n.State
		switch {
		case n.Diverged:
			state = "DIVERGED"
		case n.Disputed:
			state = "DISPUTED"
		case !n.Synced:
			state = "loading"
		case n.Draining:
			state = "draining"
		}
		digest := n.Digest
		if len(digest) > 12 {
			digest = digest[:12]
		}
		row := []any{n.ID, n.Role, n.Address, raft, state, n.AppliedIndex, n.Lag, n.Mailboxes, n.Version, digest}
		if wide {
			row = append(row, n.Term, n.LastIndex, n.CommitIndex, n.Gossip, fmt.Sprintf("%d-%d", n.MinCluster, n.MaxCluster), stamp(n.CertExpires))
		}
		t.Row(row...)
	}
	addZoneColumn(&t, zones)

	var foot []string
	if s.ClusterID == "" {
		foot = append(foot, "this node has not joined a cluster yet: run murderctl cluster init or murderctl cluster join TOKEN")
	} else {
		foot = append(foot, fmt.Sprintf("cluster %s: %d of %d voters respond, %d are needed", s.ClusterID, s.VotersUp, s.Voters, s.Quorum))
	}
	if len(tieBreakers) > 0 {
		foot = append(foot, "tie-breakers: "+strings.Join(tieBreakers, ", "))
	}
	if s.Problem != "" {
		foot = append(foot, "problem: "+s.Problem)
	}
	for _, n := range s.Nodes {
		if n.Error != "" {
			foot = append(foot, fmt.Sprintf("%s: %s", n.ID, n.Error))
		}
		if n.Refused != "" {
			foot = append(foot, fmt.Sprintf("%s: %s", n.ID, n.Refused))
		}
	}
	t.Foot = strings.Join(foot, "\n")
	return t
}
