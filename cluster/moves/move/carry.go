package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/replication"
	"murder/cluster/service/jobs"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/internal/sievescan"
)

// What belongs to a user but is outside their folders. XFER ignores it, so a move carries it or reports it.

// caveats is a set of things that work differently after a move. The values are stored.
type caveats uint16

const (
	caveatGlobalScript caveats = 1 << iota
	caveatForeignFolder
	caveatGainsConversations
	caveatLosesConversations
	caveatAnnotations
	caveatQuotaUsage
	caveatDenied
	caveatReplicaSeen
	caveatSeenTooLong
	caveatMailboxScript
	caveatFiledInto
	caveatUncheckedScript
)

// caveatTexts follow the name of the user or shared mailbox, in the order of the constants.
var caveatTexts = []string{
	"has a Sieve script that includes a global script: unless TARGET has that one too, no rule runs",
	"has a Sieve script that files mail outside their own folders: unless that folder is on TARGET too, the mail goes to their inbox",
	"needs a conversations database on TARGET, or JMAP shows empty folders: after the move, run there: " +
		admin.CyrusCommand("ctl_conversationsdb", "-b -- USER"),
	"loses JMAP, because TARGET has conversations: no",
	"has private server annotations that TARGET did not get: compare annotation_definitions on both backends",
	"is below a quota root that only TARGET has, and whose usage XFER resets: after the move, run there: " +
		admin.CyrusCommand("quota", "-f"),
	"is denied on SOURCE, and is moved only if TARGET denies them too: run " + admin.CyrusCommand("cyr_deny", "-- USER") +
		" there, with any -s that you used (private server annotations then stay behind), or use murderctl user lock instead",
	"has read mail in shared folders on SOURCE, whose replica is behind: after a failover of SOURCE, that mail may be unread again",
	"has a reader whose seen state is too long for Cyrus's replication: some mail is unread again",
	"is filtered by a global Sieve script: unless TARGET has that one too, no rule runs",
	"accepts posts from users on SOURCE: unless they are on TARGET too, their Sieve scripts can no longer file mail into it",
	"has a Sieve script that was not checked completely: any folder or global script that it uses must be on TARGET too",
}

// describe writes user into the commands. A plan groups equal notes, so it passes a placeholder.
func (c caveats) describe(user string, from, to mbox.Server) (texts []string) {
	names := strings.NewReplacer("USER", admin.ShellWord(user), "SOURCE", string(from), "TARGET", string(to))
	for i, text := range caveatTexts {
		if c&(1<<i) != 0 {
			texts = append(texts, names.Replace(text))
		}
	}
	return texts
}

// routeCaveats are those of every user who moves between two backends.
func routeCaveats(source, target *cyrusadmin.Client) caveats {
	switch has := source.HasConversations(); {
	case has == target.HasConversations():
		return 0
	case has:
		return caveatLosesConversations
	}
	return caveatGainsConversations
}

// scriptCaveats reads the user's active script, and those that it includes. It also returns the names of the global ones.
func scriptCaveats(ctx context.Context, source *cyrusadmin.Client, session *cyrusadmin.UserSession, inbox mbox.Name) (c caveats, globals []string, err error) {
	script, err := source.ActiveScript(ctx, inbox)
	if err != nil {
		return 0, nil, err
	}

	if len(script.Globals) > 0 {
		c |= caveatGlobalScript
	}
	if script.Incomplete != "" {
		c |= caveatUncheckedScript
	}
	for _, a := range script.Actions {
		named := a.Target != "" && a.Target != sievescan.Snoozed && !strings.Contains(a.Target, "${")
		if a.Command == sievescan.FileInto && named && !session.Owns(a.Target) {
			c |= caveatForeignFolder // Cyrus: lmtp_sieve.c, sieve_fileinto, delivers only to local mailboxes
		}
	}
	return c, script.Globals, nil
}

// mailboxScript returns the name of the global script that filters a shared mailbox, if any (lmtp_sieve.c, run_sieve).
func mailboxScript(f cyrusadmin.Folder) (names []string) {
	for _, a := range f.Annotations() {
		if a.Entry == "/vendor/cmu/cyrus-imapd/sieve" && a.Value != "" {
			names = append(names, a.Value)
		}
	}
	return names
}

// sharedCaveats are those of a shared mailbox that leaves a backend.
func (s *Service) sharedCaveats(f cyrusadmin.Folder, from mbox.Server) (c caveats) {
	if mailboxScript(f) != nil {
		c |= caveatMailboxScript
	}
	v, ns := s.host.State(), s.namespace()
	for who, rights := range f.ACL.Entries {
		inbox, _ := v.Get(ns.Inbox(mbox.UserID(who)))
		if strings.Contains(rights, "p") && (who == "anyone" || strings.HasPrefix(who, "group:") || activeAt(inbox, from)) {
			c |= caveatFiledInto
		}
	}
	return c
}

// maxInspected is for how many moves a plan looks for caveats, which takes a login each. Every move reports its own.
const maxInspected = 200

// inspect returns a note for each caveat that some of the moves will have.
func (s *Service) inspect(ctx context.Context, moves []Request) (notes []string, err error) {
	clients := map[mbox.Server]*cyrusadmin.Client{}
	disconnect := func() {
		for _, c := range clients {
			c.Close()
		}
		clear(clients)
	}
	defer disconnect()
	affected := map[string][]mbox.Name{}
	began, inspected := time.Now(), 0
	for _, r := range moves {
		for _, server := range []mbox.Server{r.From, r.To} {
			if clients[server] == nil {
				c, err := s.dial(ctx, server)
				if err != nil {
					return nil, fmt.Errorf("connecting to %s: %w", server, err)
				}
				clients[server] = c
			}
		}
		var found caveats
		if r.Name.IsInbox() {
			found = routeCaveats(clients[r.From], clients[r.To])
		}
		if inspected < maxInspected && time.Since(began) < time.Minute { // each costs a login, which can be slow
			inspected++
			own, err := s.inspectMove(ctx, clients[r.From], clients[r.To], r)
			if err != nil { // its move will report that
				disconnect()
			}
			found |= own
		}
		for _, text := range found.describe("USER", r.From, r.To) {
			affected[text] = append(affected[text], r.Name)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(affected)) {
		notes = append(notes, subject(s.namespace(), affected[text])+" "+text)
	}
	if len(moves) > inspected {
		notes = append(notes, fmt.Sprintf("the scripts, denials and quotas of %d of %d moves were checked; murderctl move status reports the others", inspected, len(moves)))
	}
	return append(notes, newRouteNotes(s.host.State(), moves)...), ctx.Err()
}

// subject begins a note about some users, or about some shared mailboxes.
func subject(ns mbox.Namespace, roots []mbox.Name) string {
	var names []string
	for _, root := range roots[:min(len(roots), 20)] {
		names = append(names, displayName(ns, root))
	}
	if len(roots) == 1 {
		return names[0]
	}
	kind := "shared mailboxes"
	if roots[0].IsInbox() {
		kind = "users"
	}
	return fmt.Sprintf("each of %d %s (%s)", len(roots), kind, shorten(strings.Join(names, ", "), 100))
}

func (s *Service) inspectMove(ctx context.Context, source, target *cyrusadmin.Client, r Request) (caveats, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectPatience+source.LoginTime()) // it logs in again, as the user
	defer cancel()
	root, err := source.Folder(ctx, r.Name) // first, or the user's login could create an inbox
	if err != nil {
		return 0, err
	}
	if !r.Name.IsInbox() {
		return s.sharedCaveats(root, r.From), nil
	}
	found, err := s.inspectUser(ctx, source, r.Name)
	if err != nil {
		return 0, err
	}
	resets, err := (&cyrussync.Pair{Source: source, Target: target}).ResetsQuota(ctx, root)
	if resets {
		found |= caveatQuotaUsage
	}
	return found, err
}

func (s *Service) inspectUser(ctx context.Context, source *cyrusadmin.Client, inbox mbox.Name) (caveats, error) {
	user, _ := s.namespace().Owner(inbox)
	session, err := source.AsUser(ctx, user)
	if errors.Is(err, cyrusadmin.ErrDenied) {
		return caveatDenied, nil
	} else if err != nil {
		return 0, err
	}
	defer session.Close()
	found, _, err := scriptCaveats(ctx, source, session, inbox)
	return found, err
}

// carryUserState runs during the hold, when the target has the inbox's copy and the user can change nothing.
func (w *worker) carryUserState(ctx context.Context) error {
	if !w.Name.IsInbox() {
		w.Caveats = w.sharedCaveats(w.snapshot.Detail[0], w.From)
		return w.checkServerData(ctx, "", mailboxScript(w.snapshot.Detail[0]))
	}
	w.Caveats = w.Caveats&caveatQuotaUsage | routeCaveats(w.pair.Source, w.pair.Target)
	user, _ := w.ns.Owner(w.Name)
	source, sourceErr := w.pair.Source.AsUser(ctx, user)
	if sourceErr == nil {
		defer source.Close()
	} else if !errors.Is(sourceErr, cyrusadmin.ErrDenied) {
		return fmt.Errorf("%s: %w", w.From, sourceErr)
	}
	target, err := w.pair.Target.AsUser(ctx, user)
	if err == nil {
		defer target.Close()
	} else if !errors.Is(err, cyrusadmin.ErrDenied) {
		return fmt.Errorf("%s: %w", w.To, err)
	}
	switch retry := "murderctl move retry " + backends.MoveID(w.ID); {
	case sourceErr != nil && err != nil: // neither shows the user's annotations
		w.Caveats |= caveatDenied
		return nil
	case sourceErr != nil:
		return jobs.Permanent(fmt.Errorf("%s stays on %s: %w there, and a move would lift that; run %s on %s too, with any -s that you used, then %s",
			user, w.From, sourceErr, admin.CyrusCommand("cyr_deny", "--", admin.ShellWord(user)), w.To, retry))
	case err != nil:
		return jobs.Permanent(fmt.Errorf("%s stays on %s: %w on %s; run %s there, then %s", user, w.From, err, w.To,
			admin.CyrusCommand("cyr_deny", "-a --", admin.ShellWord(user)), retry))
	}
	found, globals, err := scriptCaveats(ctx, w.pair.Source, source, w.Name)
	if err != nil {
		return fmt.Errorf("%s: %w", w.From, err)
	}
	w.Caveats |= found
	if err := w.checkServerData(ctx, string(user), globals); err != nil {
		return err
	}
	return w.carryAnnotations(ctx, user, source, target)
}

// carryAnnotations makes the user's private server annotations at the target equal to those at the source.
func (w *worker) carryAnnotations(ctx context.Context, user mbox.UserID, source, target *cyrusadmin.UserSession) error {
	want, err := source.ServerAnnotations(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", w.From, err)
	}
	have, err := target.ServerAnnotations(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", w.To, err)
	}
	if maps.Equal(want, have) {
		return nil
	}
	if target, err = w.pair.Target.AsUser(ctx, user); err != nil { // reading has closed the session
		return fmt.Errorf("%s: %w", w.To, err)
	}
	defer target.Close()
	entries := maps.Clone(have) // left from an earlier stay
	maps.Copy(entries, want)
	for entry := range entries {
		if want[entry] == have[entry] {
			continue
		}
		if stored, err := target.SetServerAnnotation(ctx, entry, want[entry]); err != nil {
			return fmt.Errorf("%s: %w", w.To, err)
		} else if !stored {
			w.Caveats |= caveatAnnotations
		}
	}
	return nil
}

// restoreQuotas gives the target's other users their limits back after an XFER, whatever has become of it.
func (w *worker) restoreQuotas(ctx context.Context) error {
	if len(w.Source.TargetQuotas) == 0 {
		return nil
	}
	if err := w.connect(ctx); err != nil {
		return err
	}
	recreated, err := w.pair.RestoreQuotas(ctx, w.Source)
	if recreated {
		w.Caveats |= caveatQuotaUsage
	}
	if err == nil {
		w.Source.TargetQuotas = nil // an administrator may change them from now on
	}
	return err
}

// replicaPatience is how long a finished move waits for the source's replica.
const replicaPatience = 10 * time.Second

// replicateSeen gives the source's replica back what the user has read in other people's folders there. The replica drops that
// with the user, and sync_client drops seen states that are in the same batch (Cyrus: sync_support.c, sync_apply_unuser and
// sync_do_reader). So they are written again afterwards. before is called ahead of any wait.
func (w *worker) replicateSeen(ctx context.Context, before func() error) error {
	replica := w.host.State().Pair(w.From).Replica()
	if replica == "" || !w.Name.IsInbox() {
		return nil
	}
	user, _ := w.ns.Owner(w.Name)
	read := func() (states []cyrusadmin.Seen, err error) {
		err = w.pair.Source.SeenBy(ctx, []mbox.UserID{user}, func(_ mbox.UserID, s cyrusadmin.Seen) { states = append(states, s) })
		return states, err
	}
	if states, err := read(); err != nil || len(states) == 0 {
		return err
	}
	if err := before(); err != nil {
		return err
	}
	if _, err := replication.Sync(ctx, w.host, &w.admin, w.From, replica, replicaPatience); err != nil {
		w.Caveats |= caveatReplicaSeen
	}
	states, err := read()
	for _, s := range states {
		if err == nil || errors.Is(err, cyrusadmin.ErrTooLong) {
			err = w.pair.Source.SetSeen(ctx, user, s)
		}
	}
	if errors.Is(err, cyrusadmin.ErrTooLong) {
		w.Caveats, err = w.Caveats|caveatReplicaSeen, nil
	}
	return err
}
