package relay

import (
	"context"
	"errors"
	"slices"
	"strings"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
	"murder/internal/sievescan"
)

// Sieve can file a message into any mailbox of the backend to which the recipient may post (lmtp_sieve.c, sieve_fileinto).
// lmtpd does not say where. So the recipient's script tells which mailboxes to compare.

// maxPostable is how many mailboxes are compared for a script that does not name its targets.
const maxPostable = 1000

// filing is where deliveries can have put mail.
type filing struct {
	own      []mbox.Name // folders of the recipients
	trees    []mbox.Name // the inboxes of those for whom any folder is possible
	names    []mbox.Name // outside the recipients' folders
	anywhere bool        // any postable mailbox is possible
}

// add takes a delivery to a user. Cyrus falls back to the inbox (lmtpd.c, deliver_local). exists looks for a name on the backend.
func (f *filing) add(ns mbox.Namespace, addressed mbox.Name, script cyrusadmin.Script, exists func(mbox.Name) bool) {
	inbox := fsm.MoveRoot(addressed)
	user, _ := ns.Owner(inbox)
	f.own = append(f.own, inbox, addressed)

	anywhere := script.Incomplete != "" || script.FilesByID
	// A script in a home directory (sieveusehomedir) looks like none.
	anyOwn := script.Name == "" || script.StoresUnnamed || !exists(addressed)
	for _, a := range script.Actions {
		switch a.Command {
		case sievescan.Include:
			anywhere = true
		case sievescan.FileInto:
			// sieve_utf8fileinto decides how a script writes names.
			asText := f.addTarget(ns.View(user, false, true), a.Target)
			asUTF7 := f.addTarget(ns.View(user, false, false), a.Target)
			// A target that does not exist is computed, is a special use, or has been renamed since.
			anyOwn = anyOwn || !exists(asText) && !exists(asUTF7)
		}
	}

	f.anywhere = f.anywhere || anywhere
	if anywhere || anyOwn {
		f.trees = append(f.trees, inbox)
	}
}

// addTarget returns the target's name, or "" if it has none.
func (f *filing) addTarget(v mbox.Viewer, target string) mbox.Name {
	// A variable (RFC 5229) or an encoded character (RFC 5228) cannot change the levels before it.
	fixed, _, computed := strings.Cut(target, "${")
	if computed {
		parent := fixed[:strings.LastIndexByte(fixed, v.Separator())+1]
		child, err := v.Internal(mbox.Extern(parent + "x"))
		isOwn := parent != "" && (err != nil || v.Owns(child))
		f.anywhere = f.anywhere || !isOwn
		return ""
	}

	// The scanner reads no multi-line string.
	f.anywhere = f.anywhere || target == ""
	name, err := v.Internal(mbox.Extern(target))
	switch {
	case err != nil || target == "":
		return ""
	case v.Owns(name):
		f.own = append(f.own, name)
	default:
		f.names = append(f.names, name)
	}
	return name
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
		if refused {
			script.Incomplete = err.Error()
		}
		f.add(s.admin.Namespace(), mail.Mailbox, script, func(name mbox.Name) bool { return isAt(s.host.State(), backend, name) })
	}
	return f, nil
}

func isAt(v *fsm.View, backend mbox.Server, name mbox.Name) bool {
	e, _ := v.Get(name)
	return e.Location.Server() == backend && !v.InDeletedTree(name)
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
