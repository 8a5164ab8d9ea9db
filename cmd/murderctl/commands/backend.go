package commands

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cmd/murderctl/output"
	"murder/internal/cyrusconf"
	"murder/internal/textfile"
)

// backendFlags adds the settings that add and set share. The function returns those that were given.
func backendFlags(cmd *cobra.Command) func(server string) admin.BackendChange {
	f := cmd.Flags()
	host := f.String("host", "", "`name` or IP address that frontends connect to (default: the servername)")
	imap := f.Int("imap", 0, "IMAP `port` (default: the frontends' setting, usually 143)")
	lmtp := f.Int("lmtp", 0, "LMTP `port` (usually 2003)")
	pop3 := f.Int("pop3", 0, "POP3 `port` (usually 110)")
	sieve := f.Int("sieve", 0, "ManageSieve `port` (usually 4190)")
	nntp := f.Int("nntp", 0, "NNTP `port` (usually 119)")
	http := f.Int("http", 0, "HTTP `port` (usually 443)")
	tls := f.String("tls", "", "`mode` of the frontends' connections: starttls, implicit or none (default: the frontends' setting)")
	weight := f.Int("weight", 0, "`share` of new users with imap.placement = weighted (default 1)")
	order := f.String("order", "", "sort `order` of its mailbox list, for Cyrus before 3.6: as the key order of mupdate.identities")
	zone := f.String("zone", "", "`name` of its room or data centre, as in node.zone")
	return func(server string) admin.BackendChange {
		return admin.BackendChange{Server: server, By: operatorName(), Host: given(cmd, "host", host),
			IMAP: given(cmd, "imap", imap), LMTP: given(cmd, "lmtp", lmtp), POP3: given(cmd, "pop3", pop3), Sieve: given(cmd, "sieve", sieve),
			NNTP: given(cmd, "nntp", nntp), HTTP: given(cmd, "http", http), TLS: given(cmd, "tls", tls), Weight: given(cmd, "weight", weight),
			Order: given(cmd, "order", order), Zone: given(cmd, "zone", zone)}
	}
}

func given[T any](cmd *cobra.Command, flag string, value *T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return value
}

// post sends one request, and waits for as long as the node works on it.
func post[In, Out any](c *ctl, cmd *cobra.Command, e admin.Endpoint[In, Out], in In) (out Out, err error) {
	err = c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, _ func()) error {
		out, err = e.Call(ctx, client, in)
		return err
	})
	return out, err
}

// printNotes writes to standard error, so that standard output can be redirected into a file.
func printNotes(cmd *cobra.Command, notes []string, missing map[string]string) {
	for _, note := range notes {
		cmd.PrintErrln(note)
	}
	for _, id := range sortedKeys(missing) {
		cmd.PrintErrf("warning: node %s gets the change when it catches up: %s\n", id, missing[id])
	}
}

var proxyAuthnameLine = regexp.MustCompile(`(?m)^proxy_authname: (.*)\n`)

func newBackendAdd(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Register a backend and print its Cyrus configuration", Args: cobra.ExactArgs(1),
		Long: "NAME is the servername in its imapd.conf. The command registers it on all nodes and generates its\n" +
			"MUPDATE password, which is shown only once. The backend gets new users when it has logged in to\n" +
			"MUPDATE and the frontends can log in to it. A backend that is in use already keeps working.",
		Example: "  murderctl backend add be1.example.org\n" +
			"  murderctl backend add be2.example.org --mupdate-server coordinators.example.org\n" +
			"  murderctl backend add be3.example.org --host 192.0.2.13 --proxy-password-file /etc/murder/secrets/mover",
	}
	change := backendFlags(cmd)
	drain := cmd.Flags().Bool("drain", false, "place no new users there; --drain=false ends that")
	server := cmd.Flags().String("mupdate-server", "", "DNS `name` with the addresses of all coordinators (default: the local agent if the cluster has agents, else the name given last)")
	proxyFile := cmd.Flags().String("proxy-password-file", "", "`file` with the password for the proxy_password line; it is not sent to the cluster")
	var outgoing cyrusconf.Outgoing
	cmd.Flags().StringVar(&outgoing.SMTPHost, "smtp-host", "", "`host[:port]` of the MTA that relays Sieve's forwards and vacation replies (default: the backend's sendmail)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if err := outgoing.Validate(); err != nil {
			return err
		}
		var proxyPassword string
		if *proxyFile != "" {
			if proxyPassword, err = textfile.Secret(*proxyFile); err != nil {
				return err
			}
		}
		req := admin.BackendAddition{BackendChange: change(args[0]), MUPDATEServer: *server}
		req.Drain = given(cmd, "drain", drain)
		out, err := post(c, cmd, backends.Add, req)
		if err != nil {
			return err
		}
		if line := proxyAuthnameLine.FindStringSubmatch(out.ImapdConf); line != nil && proxyPassword != "" {
			out.ImapdConf = strings.Replace(out.ImapdConf, line[0], line[0]+"proxy_password: "+proxyPassword+"\n", 1)
		} else if line != nil {
			out.Notes = append(out.Notes, "To move users between backends, add proxy_password with the password of "+line[1]+".")
		}
		out.ImapdConf += cyrusconf.RenderOptions(outgoing.Options())
		if outgoing.SMTPHost == "" {
			out.Notes = append(out.Notes, `Sieve's forwards and vacation replies need a running MTA on the backend, or smtp_host: see "Outgoing mail" in docs/guides/backends.md.`)
		}
		out.Notes = append(out.Notes, "The password is shown only once. Each option replaces a line of the same name.")
		return c.showCredentials(cmd, out, "# imapd.conf\n"+out.ImapdConf+"\n# cyrus.conf\n"+out.CyrusConf)
	}
	return c.repeatable(cmd, "if-not-exists", "succeed, and change nothing, if the backend is already registered", isRegistered)
}

func (c *ctl) showCredentials(cmd *cobra.Command, out admin.BackendCredentials, text string) error {
	if output.Format(c.format) == output.JSONFormat {
		return c.show(cmd, out, output.Table{})
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), text)
	printNotes(cmd, out.Notes, out.Missing)
	return err
}

func newBackendRotatePassword(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rotate-password BACKEND", Short: "Generate a new MUPDATE password for a backend", Args: cobra.ExactArgs(1),
		Long: "The new password is shown only once. Both passwords work until the backend has used the new one.\n" +
			"Running Cyrus processes keep the old one, so either restart Cyrus, or reload it and give a --grace\n" +
			"that outlasts its open sessions. Repeating the command replaces a new password that was never used.\n" +
			"If the old password has leaked, use --revoke. The backend's MUPDATE and replication logins then fail\n" +
			"until it has the new one. Open connections, and identities in the configuration, keep working.",
		Example: "  murderctl backend rotate-password be1.example.org --grace 24h\n" +
			"  murderctl backend rotate-password be1.example.org --revoke",
	}
	grace := cmd.Flags().Duration("grace", 0, "`time` for which the old password still works after the first login with the new one")
	revoke := cmd.Flags().Bool("revoke", false, "refuse the old password at once")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		type rotation struct {
			admin.BackendRotation
			Essential []string `json:"essential,omitempty"`
		}
		req := rotation{BackendRotation: admin.BackendRotation{Server: args[0], GraceSeconds: int64(*grace / time.Second), Revoke: *revoke, By: operatorName()}}
		if *revoke {
			req.Essential = []string{"revoke"} // an older node would ignore the field, and keep the password valid
		}
		out, err := post(c, cmd, admin.Endpoint[rotation, admin.BackendCredentials](backends.RotatePassword), req)
		if err != nil {
			return err
		}
		return c.showCredentials(cmd, out, out.ImapdConf)
	}
	return cmd
}

func newBackendRename(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rename BACKEND NEW", Short: "Change a backend's servername in the map", Args: cobra.ExactArgs(2),
		Long: "Changes the location of all its mailboxes in one step; other changes of the map wait meanwhile. No\n" +
			"copy is marked as stale. The backend keeps its address and password, and may use either name\n" +
			"afterwards, so run this before you change servername in its imapd.conf.",
		Example: "  murderctl backend rename be1.example.org imap1.example.org\n" +
			"  murderctl backend rename be1.example.org imap1.example.org --host imap1.example.org --yes",
	}
	yes := yesFlag(cmd)
	host := cmd.Flags().String("host", "", "`name` or IP address that frontends connect to (default: unchanged)")
	merge := cmd.Flags().Bool("merge", false, "NEW is in use already, and is the same server as BACKEND")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		change := admin.Change{Action: "rename", From: args[0], To: args[1]}
		return c.planBackend(cmd, *yes, change, "renamed", func(apply bool) (admin.BackendReport, error) {
			return post(c, cmd, backends.Rename,
				admin.BackendRename{Old: args[0], New: args[1], Host: *host, Merge: *merge, Apply: apply, By: operatorName()})
		})
	}
	return cmd
}

func newBackendRemove(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove BACKEND", Short: "Remove a backend that holds no mailbox", Args: cobra.ExactArgs(1),
		Long: "Removes its settings and its MUPDATE identity from the registry. The command is refused while the\n" +
			"map has a mailbox there. Drain it first, so that no new user is placed there meanwhile.",
		Example: "  murderctl backend remove be1.example.org --yes",
	}
	yes := yesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return c.planBackend(cmd, *yes, admin.Change{Action: "remove", From: args[0]}, "removed", func(apply bool) (admin.BackendReport, error) {
			return post(c, cmd, backends.Remove, admin.BackendRemoval{Server: args[0], Apply: apply, By: operatorName()})
		})
	}
	return cmd
}

// planBackend shows the plan of a request, and applies it if that is confirmed.
func (c *ctl) planBackend(cmd *cobra.Command, yes bool, change admin.Change, done string, request func(apply bool) (admin.BackendReport, error)) error {
	report, err := request(false)
	if err != nil {
		return err
	}
	warned := report.Notes
	summary := joinLines(append([]string{report.Plan}, warned...)...)
	if err := c.confirm(cmd, yes, &admin.Plan{Subject: change.From, Summary: summary, Changes: []admin.Change{change}}, report); err != nil {
		return err
	}
	if report, err = request(true); err != nil {
		return err
	}
	err = c.show(cmd, report, output.Table{Foot: change.From + " was " + done})
	printNotes(cmd, slices.DeleteFunc(report.Notes, func(note string) bool { return slices.Contains(warned, note) }), report.Missing)
	return err
}
