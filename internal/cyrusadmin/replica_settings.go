package cyrusadmin

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// Scope is something that Cyrus stores outside mailboxes. At most one name is set; without any, it is the server's annotations.
type Scope struct {
	User      mbox.UserID // the seen state of other users' mailboxes
	HasInbox  bool        // and the subscriptions
	QuotaRoot mbox.Name
}

// settingID is one subscription, seen state, annotation or set of limits.
type settingID struct {
	Scope
	kind, name string
}

// setting has a value to compare, and the commands that store and remove it. Seen states and annotations are not removed.
type setting struct{ value, set, unset string }

// copyRounds limits how often a setting is copied while its user changes it.
const copyRounds = 10

// CopySettings gives a replica the backend's settings. If they are equal, it takes one pipelined request per scope and server.
// It compares a scope again after a write, which may have replaced a newer value that was replicated meanwhile.
//
// Cyrus replicates these only as they change, or with a whole user who has an inbox on the backend (sync_support.c, sync_do_user).
func CopySettings(ctx context.Context, backend, replica *Client, scopes []Scope) error {
	var earlier map[settingID]string
	for range copyRounds {
		have, err := replica.settings(ctx, scopes)
		if err != nil {
			return err
		}
		want, err := backend.settings(ctx, scopes)
		if err != nil {
			return err
		}

		commands, written := corrections(want, have), map[Scope]bool{}
		for id, command := range commands {
			if command == earlier[id] { // another release may spell a value differently
				continue
			}
			if err := replica.sync(ctx, syncCommand("%s", command), nil); err != nil {
				return fmt.Errorf("%s %s%s: %w", id.kind, id.User, id.QuotaRoot, err)
			}
			written[id.Scope] = true
		}
		if scopes, earlier = slices.Collect(maps.Keys(written)), commands; len(scopes) == 0 {
			return nil
		}
	}
	return fmt.Errorf("those of %s%s keep changing", scopes[0].User, scopes[0].QuotaRoot)
}

func corrections(want, have map[settingID]setting) map[settingID]string {
	commands := map[settingID]string{}
	for id, s := range have {
		if _, wanted := want[id]; !wanted && s.unset != "" {
			commands[id] = s.unset
		}
	}
	for id, s := range want {
		if there, found := have[id]; !found || there.value != s.value {
			commands[id] = s.set
		}
	}
	return commands
}

func (c *Client) settings(ctx context.Context, scopes []Scope) (map[settingID]setting, error) {
	var requests []string
	for _, s := range scopes {
		switch {
		case s.User != "":
			requests = append(requests, "META "+string(quote(s.User)))
		case s.QuotaRoot != "":
			requests = append(requests, "QUOTA "+string(quote(s.QuotaRoot)))
		default:
			requests = append(requests, `ANNOTATION ""`)
		}
	}

	found := map[settingID]setting{}
	return found, c.getEach(ctx, requests, func(i int, kind string, d *dlist) error {
		return readSettings(scopes[i], kind, d, func(name string, s setting) { found[settingID{scopes[i], kind, name}] = s })
	})
}

func readSettings(scope Scope, kind string, d *dlist, add func(name string, s setting)) error {
	switch {
	case kind == "LSUB" && scope.HasInbox:
		return d.list(func() error {
			name, err := d.text()
			sub := fmt.Sprintf("SUB %%(USERID %s MBOXNAME %s)", quote(scope.User), quote(name))
			add(name, setting{"", "SYNCAPPLY " + sub, "SYNCAPPLY UN" + sub})
			return err
		})
	case kind == "SEEN":
		s, err := readSeen(d)
		if len(s.UIDs) < maxQuoted { // see ErrTooLong
			add(s.UniqueID, setting{s.UIDs, seenCommand(scope.User, s), ""})
		}
		return err
	case kind == "QUOTA":
		q, err := readQuota(d)
		add("", setting{q.Limits, quotaCommand(q), "SYNCAPPLY UNQUOTA " + string(quote(q.Root))})
		return err
	case kind == "ANNOTATION":
		a, err := readAnnotation(d)
		if !strings.HasPrefix(a.UserID, serverNoteUser) { // each server's notes are about itself
			add(a.UserID+" "+a.Entry, setting{a.Value, annotationCommand("", a), ""})
		}
		return err
	}
	return nil
}

// getEach pipelines SYNCGET commands, and calls each for every response.
func (c *Client) getEach(ctx context.Context, requests []string, each func(request int, kind string, d *dlist) error) error {
	// Otherwise Cyrus creates a script database for each user. Cyrus: sync_support.c, user_meta.
	if err := c.enableSieveFolders(ctx); err != nil {
		return err
	}
	in := bufio.NewReader(nil)
	batch := imapclient.Batch{Window: 100, IdleTimeout: syncTimeout, Untagged: func(i int, r *imapclient.Response) error {
		return readSyncResponse(in, r, func(kind string, d *dlist) error { return each(i, kind, d) })
	}}
	return c.conn.StreamBatch(ctx, batch, func(send func(*imapclient.Command) error) error {
		for _, request := range requests {
			if err := send(syncCommand("SYNCGET %s", request)); err != nil {
				return err
			}
		}
		return nil
	})
}
