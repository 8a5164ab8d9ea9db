package commands

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
)

func newSession(c *ctl) *cobra.Command {
	return group("session", "List and disconnect client sessions", newSessionList(c), newSessionKick(c))
}

func newSessionList(c *ctl) *cobra.Command {
	var user string
	var scope nodeScope
	cmd := &cobra.Command{
		Use: "list", Short: "List the client sessions of all frontends", Args: cobra.NoArgs,
		Long: "A coordinator queries all nodes; a frontend lists only its own sessions, unless you add --all-nodes.\n" +
			"Each node lists at most 10,000, and the command warns if one reaches that limit. BY is the\n" +
			"administrator or proxy who logged in for the user. SMTP sessions are the MTA's, and are not listed.",
		Example: "  murderctl session list --user jane",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				a, err := admin.ListSessions.With("user", user).Do(ctx, scope.of(client))
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"NODE", "ID", "PROTOCOL", "USER", "PEER", "TLS", "SINCE", "IDLE", "COMMAND", "MAILBOX", "BACKENDS"}}
				for _, s := range a.Sessions {
					if s.Detached {
						s.Mailbox += " (detached)"
					}
					t.Row(s.Node, s.ID, s.Protocol, s.User, s.Peer, s.TLS, localTime(s.Since), time.Since(s.Active).Round(time.Second),
						s.Command, s.Mailbox, strings.Join(s.Backends, ","))
				}
				if output.Format(c.format).ForPeople() { // scripts rely on the columns of -o plain
					t.Head = append(t.Head, "BY")
					for i, s := range a.Sessions {
						t.Rows[i] = append(t.Rows[i], s.By)
					}
				}
				t.Foot = joinLines(admin.Count(len(a.Sessions), "session"), partial(a.Only, a.Missing))
				if len(a.Truncated) > 0 {
					cmd.PrintErrf("warning: the list is incomplete: a node lists at most 10,000 sessions (%s); narrow it with --user\n", join(a.Truncated...))
				}
				return c.show(cmd, a, t)
			})
		},
	}
	cmd.Flags().StringVar(&user, "user", "", "only the sessions of this `user`")
	return scope.addTo(cmd)
}

// nodeScope is the flag --all-nodes of the lists that a frontend limits to itself by default.
type nodeScope struct{ all bool }

func (s *nodeScope) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&s.all, "all-nodes", false, "on a frontend, include the other nodes")
	return cmd
}

func (s *nodeScope) of(client *admin.Client) *admin.Client {
	if s.all {
		return client.AllNodes()
	}
	return client
}

// partial says what an answer lacks.
func partial(only string, missing map[string]string) string {
	var lines []string
	if only != "" {
		lines = append(lines, "of node "+only+" only: query a coordinator for all nodes")
	}
	for _, id := range sortedKeys(missing) {
		lines = append(lines, "without node "+id+": "+missing[id])
	}
	return strings.Join(lines, "\n")
}

func joinLines(lines ...string) string {
	return strings.Join(slices.DeleteFunc(lines, func(s string) bool { return s == "" }), "\n")
}

func newBackend(c *ctl) *cobra.Command {
	return group("backend", "Manage the Cyrus backends", newBackendList(c), newBackendStatus(c), newBackendCheck(c), newBackendToken(c), newBackendJoin(c), newBackendLeave(c), newBackendAdd(c),
		newBackendSet(c),
		newBackendReconcile(c), newResync(c), newBackendCordon(c), newBackendUncordon(c), newBackendRotatePassword(c), newBackendRename(c), newBackendRemove(c), newBackendForget(c),
		newBackendWithdraw(c),
		newBackendDrain(c), newBackendRebalance(c), newBackendFill(c),
		newBackendReplica(c), newBackendSwitchOver(c), newBackendFailOver(c), newBackendReturn(c), newBackendTestFence(c))
}

func newBackendList(c *ctl) *cobra.Command {
	var scope nodeScope
	return scope.addTo(&cobra.Command{
		Use: "list", Short: "List the backends with their mailbox counts and reachability", Args: cobra.NoArgs,
		Long: "With -o wide, each setting is shown with its source: the backend's own entry in a configuration\n" +
			"file, the registry, or the default. That is also their order of precedence.",
		Example: "  murderctl backend list\n" +
			"  murderctl backend list -o wide",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				a, err := admin.ListBackends.Do(ctx, scope.of(client))
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"SERVER", "MAILBOXES", "RESERVED", "STATE", "CONNECTIONS"}, Foot: partial(a.Only, a.Missing)}
				var zones []string
				for _, b := range a.Backends {
					zones = append(zones, b.Zone)
					conns := 0
					for _, s := range b.Services {
						conns += s.Connections
					}
					t.Foot = joinLines(t.Foot, backendNote(b))
					state := backendState(b)
					if output.Format(c.format).ForPeople() {
						state = backendVerdict(b)
					}
					t.Row(b.Server, b.Mailboxes, b.Reserved, state, conns)
				}
				if output.Format(c.format) == output.WideFormat {
					addSettingColumns(&t, a.Backends)
				}
				addZoneColumn(&t, zones)
				return c.show(cmd, a, t)
			})
		},
	})
}

func newBackendStatus(c *ctl) *cobra.Command {
	var ping bool
	var scope nodeScope
	cmd := &cobra.Command{
		Use: "status [BACKEND]", Short: "Show each frontend's connections to the backends, and the last errors", Args: cobra.MaximumNArgs(1),
		Example: "  murderctl backend status\n" +
			"  murderctl backend status be1.example.org --ping",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				a, err := admin.ListBackends.WithFlag("ping", ping).Do(ctx, scope.of(client))
				if err != nil {
					return err
				}
				states, known := []admin.BackendStatus{}, len(args) == 0
				t := output.Table{Head: []string{"SERVER", "SERVICE", "NODE", "STATE", "CONNECTIONS", "FAILURES", "NEXT TRY", "LAST ERROR"}, Foot: partial(a.Only, a.Missing)}
				for _, b := range a.Backends {
					if len(args) == 1 && b.Server != args[0] {
						continue
					}
					known = true
					for _, fs := range b.Capacity.FileSystems {
						t.Foot = joinLines(t.Foot, b.Server+": "+fs.String())
					}
					if d := b.Disk(); d.TotalBytes > 0 {
						t.Foot = joinLines(t.Foot, fmt.Sprintf("%s: disk %d %% used, %s free at %s", b.Server, d.UsedPercent(), byteSize(d.FreeBytes), localTime(d.At)))
					}
					for _, s := range b.Services {
						states = append(states, s)
						if warning := b.Server + ": " + s.CertWarning; s.CertWarning != "" && !slices.Contains(strings.Split(t.Foot, "\n"), warning) {
							t.Foot = joinLines(t.Foot, warning)
						}
						next, last := "", s.LastError
						if s.State == "down" {
							next = localTime(s.RetryAt)
						}
						if last != "" {
							last = localTime(s.LastAt) + " " + last
						}
						state := s.State
						if s.Verdict != "" && output.Format(c.format).ForPeople() {
							state = s.Verdict
						}
						t.Row(s.Server, s.Service, s.Node, state, s.Connections, s.Failures, next, last)
					}
				}
				if !known {
					return &admin.Error{Message: "no backend " + args[0], Hint: "murderctl backend list"}
				}
				if len(states) == 0 {
					t.Foot = joinLines("no frontend has used it since it started", t.Foot)
				}
				return c.show(cmd, states, t)
			})
		},
	}
	cmd.Flags().BoolVar(&ping, "ping", false, "have the frontends probe each backend first, and read its disk space and certificate")
	return scope.addTo(cmd)
}

func newAllowShrink(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "allow-shrink", Short: "Allow the next dump for Cyrus frontends to be much smaller", Args: cobra.NoArgs,
		Long: "A node withholds a dump that has lost more than half of its records, because Cyrus frontends would\n" +
			"delete them. If the change was intended, such as the removal of a backend, run this on each node\n" +
			"that Cyrus frontends connect to.",
		Example: "  murderctl node allow-shrink",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				if _, err := admin.AllowShrink.Do(ctx, client); err != nil {
					return err
				}
				c.done(cmd, "the next dump of this node may be of any size")
				return nil
			})
		},
	}
}
