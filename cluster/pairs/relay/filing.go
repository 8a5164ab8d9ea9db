package relay

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
	"murder/internal/sievescan"
)

// Sieve can file a message into any mailbox of the backend to which the recipient may post (lmtp_sieve.c, sieve_fileinto).
// lmtpd does not say where. So the recipient's script tells which mailboxes to compare, besides the recipient's own.

// maxPostable is how many mailboxes are compared for a script that does not name its targets.
const maxPostable = 1000

// filing is where scripts can put mail, outside their users' folders.
type filing struct {
	names    []mbox.Name
	anywhere bool
}

func (f *filing) add(ns mbox.Namespace, inbox mbox.Name, script cyrusadmin.Script) {
	f.anywhere = f.anywhere || script.Incomplete != "" || script.FilesByID

	user, _ := ns.Owner(inbox)
	for _, a := range script.Actions {
		switch a.Command {
		case sievescan.Include:
			f.anywhere = true
		case sievescan.FileInto:
			// sieve_utf8fileinto decides how a script writes names.
			f.addTarget(ns.View(user, false, true), a.Target)
			f.addTarget(ns.View(user, false, false), a.Target)
		}
	}
}

func (f *filing) addTarget(v mbox.Viewer, target string) {
	// A variable (RFC 5229) or an encoded character (RFC 5228) cannot change the levels before it.
	fixed, _, computed := strings.Cut(target, "${")
	if computed {
		parent := fixed[:strings.LastIndexByte(fixed, v.Separator())+1]
		child, err := v.Internal(mbox.Extern(parent + "x"))
		isOwn := parent != "" && (err != nil || v.Owns(child))
		f.anywhere = f.anywhere || !isOwn
		return
	}

	// The scanner reads no multi-line string.
	f.anywhere = f.anywhere || target == ""
	name, err := v.Internal(mbox.Extern(target))
	if err == nil && !v.Owns(name) {
		f.names = append(f.names, name)
	}
}

// readFiling reads the scripts of the recipients.
func (s *Service) readFiling(ctx context.Context, backend mbox.Server, b *barriers, stored []mbox.Stored) (f filing, _ error) {
	for _, mail := range stored {
		if !mail.Delivered {
			continue
		}
		root := fsm.MoveRoot(mail.Mailbox)
		if !root.IsInbox() {
			f.anywhere = true // an annotation can name a global script (lmtp_sieve.c, run_sieve)
			continue
		}

		var script cyrusadmin.Script
		err := inTurn(ctx, b.reading, func() error {
			return s.query(ctx, backend, func(ctx context.Context, client *cyrusadmin.Client) (err error) {
				script, err = client.ActiveScript(ctx, root)
				return err
			})
		})
		_, refused := errors.AsType[*imapclient.StatusError](err)
		if err != nil && !refused {
			return f, err
		}
		f.anywhere = f.anywhere || refused
		f.add(s.admin.Namespace(), root, script)
	}
	return f, nil
}

// postable returns the backend's mailboxes to which others than their owner may post, shared ones first.
func postable(v *fsm.View, ns mbox.Namespace, backend mbox.Server) []mbox.Name {
	var shared, users []mbox.Name
	v.AscendAt(string(backend)+"!", func(e mbox.Entry) bool {
		owner, owned := ns.Owner(e.Name)
		switch {
		case !othersMayPost(e.ACL, owner) || v.InDeletedTree(e.Name):
		case !owned:
			shared = append(shared, e.Name)
		case len(users) < maxPostable:
			users = append(users, e.Name)
		}
		return len(shared) < maxPostable
	})

	names := slices.Concat(shared, users)
	return names[:min(len(names), maxPostable)]
}

func othersMayPost(acl mbox.ACL, owner mbox.UserID) bool {
	for who, rights := range acl.Entries {
		if who != string(owner) && !strings.HasPrefix(who, "-") && mbox.ParseRights(rights).Has(mbox.Post) {
			return true
		}
	}
	return false
}

// postableCheck is the latest comparison of a backend's postable mailboxes.
type postableCheck struct {
	turn    chan struct{} // guards the rest
	began   time.Time
	lacking []mbox.Name
}

// lackingInPostable compares once for all callers who were waiting when it began, so its cost does not grow with their number.
func (s *Service) lackingInPostable(ctx context.Context, backend mbox.Server, b *barriers) (lacking []mbox.Name, _ error) {
	check, called := &b.postable, time.Now()
	err := inTurn(ctx, check.turn, func() (err error) {
		if check.began.After(called) {
			lacking = check.lacking
			return nil
		}

		began := time.Now()
		lacking, err = s.lacking(ctx, backend, b, postable(s.host.State(), s.admin.Namespace(), backend))
		if err == nil {
			check.began, check.lacking = began, lacking
		}
		return err
	})
	return lacking, err
}
