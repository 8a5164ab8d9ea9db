package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/safejson"
)

func newMailbox(c *ctl) *cobra.Command {
	return group("mailbox", "Create, find, delete and undelete mailboxes, and repair the map",
		newMailboxCreate(c), newMailboxRename(c), newMailboxDelete(c), newMailboxQuota(c), newMailboxShare(c), newMailboxUnshare(c),
		newMailboxList(c), newMailboxSearch(c), newMailboxShow(c), newMailboxHistory(c), newMailboxReaders(c), newMailboxConflicts(c), newMailboxReservations(c),
		newMailboxUndelete(c), newMailboxUnexpunge(c), newMailboxExport(c), newMailboxErase(c),
		newMailboxResolve(c), newMailboxDeleteCopy(c), newMailboxRelease(c), newMailboxRestoreRecord(c), newMailboxRemoveRecord(c))
}

func newMailboxList(c *ctl) *cobra.Command {
	var q admin.MailboxQuery
	cmd := &cobra.Command{
		Use: "list [PATTERN]", Short: "List mailboxes by their internal names", Args: cobra.MaximumNArgs(1),
		Long: "PATTERN is as in IMAP LIST: * matches any text, and % any text without a dot.",
		Example: "  murderctl mailbox list 'user.%'\n" +
			"  murderctl mailbox list --server be1.example.org -o plain | wc -l",
		RunE: func(cmd *cobra.Command, args []string) error {
			q.Pattern, q.Prefix = internalPattern(strings.Join(args, "")), internalPattern(q.Prefix)
			return c.list(cmd, q)
		},
	}
	f := cmd.Flags()
	f.StringVar(&q.Server, "server", "", "only mailboxes on this `backend`")
	f.StringVar(&q.State, "state", "", "only `active`, reserved or missing ones")
	f.StringVar(&q.Prefix, "prefix", "", "only names that begin with this `text`")
	f.BoolVar(&q.Consistent, "consistent", false, "include every write committed so far")
	return cmd
}

// list prints each record as it comes: a map may have millions. For people a screenful at a time is
// lined up.
func (c *ctl) list(cmd *cobra.Command, q admin.MailboxQuery) error {
	const screen = 1000
	enc := safejson.NewEncoder(cmd.OutOrStdout())
	t := output.Table{Head: []string{"NAME", "STATE", "SERVER", "LOCATION"}}
	found := false
	err := c.stream(cmd, c.timeout, func(ctx context.Context, client *admin.Client, arrived func()) error {
		return client.EachMailbox(ctx, q, func(m admin.Mailbox) error {
			arrived()
			found = true
			if c.format == string(output.JSONFormat) {
				return enc.Encode(m)
			}
			t.Row(m.Name, mailboxState(m), m.Server, m.Location)
			if len(t.Rows) < screen {
				return nil
			}
			err := c.show(cmd, nil, t)
			t = output.Table{}
			return err
		})
	})
	if err == nil && !found {
		cmd.PrintErrln(c.nothingFound(cmd, "mailboxes")) // scripts count the lines of standard output
	}
	if err != nil || len(t.Rows) == 0 {
		return err
	}
	return c.show(cmd, nil, t)
}

func mailboxState(m admin.Mailbox) string {
	if m.Transfer {
		return "moving"
	}
	if m.Missing {
		return "missing"
	}
	return m.State
}

func newMailboxShow(c *ctl) *cobra.Command {
	var local bool
	cmd := &cobra.Command{
		Use: "show MAILBOX", Short: "Show the location, ACL and conflicts of one mailbox", Args: cobra.ExactArgs(1),
		Long: "MAILBOX is a name as the map has it (user.jane.Entw&APw-rfe), as cyradm shows it (user/jane/Entwürfe),\n" +
			"or a user's name.",
		Example: "  murderctl mailbox show user.jane",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				d, err := c.detail(ctx, cmd, client, args[0], local)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"NAME", "STATE", "LOCATION", "ACL", "INDEX"}, Foot: detailFoot(args[0], d)}
				if m := d.Mailbox; m != nil {
					t.Row(m.Name, mailboxState(*m), m.Location, strings.ReplaceAll(strings.TrimSuffix(m.ACL, "\t"), "\t", " "), m.Index)
				} else if d.Tombstone == nil {
					hint := "murderctl mailbox search finds names by a part of them"
					if len(d.Deleted) > 0 {
						cmd.PrintErrln(t.Foot)
						hint = ""
					}
					return &admin.Error{Code: 404, Message: "no mailbox " + strconv.Quote(args[0]), Hint: hint}
				}
				return c.show(cmd, d, t)
			})
		},
	}
	cmd.Flags().BoolVar(&local, "local", false, "read the node's local map, without contacting the leader")
	return cmd
}

// detail falls back to the local map if the cluster does not confirm it in time: an outage is when it is needed.
func (c *ctl) detail(ctx context.Context, cmd *cobra.Command, client *admin.Client, name string, local bool) (admin.Detail, error) {
	if local {
		return admin.GetDetail.At(name).Do(ctx, client)
	}
	forPeople, wait := output.Format(c.format).ForPeople(), c.timeout
	if forPeople {
		wait = c.timeout * 3 / 10
	}
	consistent, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	d, err := admin.GetDetail.At(name).WithFlag("consistent", true).Do(consistent, client)
	var refusal *admin.Error
	if err == nil || consistent.Err() == nil && (!errors.As(err, &refusal) || refusal.Code != http.StatusServiceUnavailable) {
		return d, err
	}
	if !forPeople { // a script would take the local record for current
		return d, fmt.Errorf("no leader has confirmed the record, and --local shows this node's, which may be out of date: %w", err)
	}
	if d, err = admin.GetDetail.At(name).Do(ctx, client); err != nil {
		return d, err
	}
	cmd.PrintErrln("warning: no leader has confirmed this, so it may be out of date: see murderctl doctor")
	return d, nil
}

func newMailboxHistory(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "history MAILBOX", Short: "Show who changed a mailbox, from where, and when", Args: cobra.ExactArgs(1),
		Example: "  murderctl mailbox history user.jane",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				events, err := admin.GetHistory.At(args[0]).Do(ctx, client)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"INDEX", "TIME", "WHAT", "LOCATION", "BEFORE", "WHO", "FROM"}}
				for _, e := range events {
					t.Row(e.Index, e.At.Local().Format(time.DateTime), e.Kind, e.Location, e.Old, e.Identity, e.Peer)
				}
				if len(events) == 0 {
					t.Foot = "no history for " + args[0]
				}
				return c.show(cmd, events, t)
			})
		},
	}
}

func newMailboxConflicts(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "conflicts", Short: "List names that more than one backend claims", Args: cobra.NoArgs,
		Long:    "Lists at most 10,000. Use \"mailbox resolve\" to choose the backend that keeps a name.",
		Example: "  murderctl mailbox conflicts",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				found, err := admin.ListConflicts.Do(ctx, client)
				if err != nil {
					return err
				}
				t := output.Table{Head: []string{"NAME", "HOLDER", "CLAIMED BY", "TIMES", "LAST", "WHO", "FROM"}}
				for _, k := range found {
					t.Row(k.Name, k.Holder, k.Claimant, k.Count, k.Last.Local().Format(time.DateTime), k.Identity, k.Peer)
				}
				if len(found) == 0 {
					t.Foot = "no conflicts"
				}
				return c.show(cmd, found, t)
			})
		},
	}
}

func newMailboxReservations(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "reservations", Short: "List reserved names, oldest first", Args: cobra.NoArgs,
		Long:    "A name is reserved while its mailbox is being created or moved. Lists at most 10,000.",
		Example: "  murderctl mailbox reservations",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				held, err := admin.ListReservations.Do(ctx, client)
				if err != nil {
					return err
				}
				slices.SortStableFunc(held, func(a, b admin.Reservation) int { return cmp.Compare(b.AgeSeconds, a.AgeSeconds) })
				t := output.Table{Head: []string{"NAME", "KIND", "LOCATION", "AGE", "SESSION"}}
				for _, r := range held {
					kind := "create"
					if r.Transfer {
						kind = "move"
					}
					session := r.Session
					if r.SessionGone {
						session += " (gone)"
					}
					t.Row(r.Name, kind, r.Location, time.Duration(r.AgeSeconds)*time.Second, session)
				}
				if len(held) == 0 {
					t.Foot = "no reservations"
				}
				return c.show(cmd, held, t)
			})
		},
	}
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

func sortedKeys(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }
