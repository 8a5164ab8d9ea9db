package relay

import (
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// A sync_client that has crashed repeats its log file, and crashes at the same command. Cyrus's master disables it after five
// crashes that are at most ten seconds apart (master.c, reap_child). So the relay delays that command.
//
// It also refuses the lookup of a user's mailboxes after which sync_client has crashed. Cyrus then replicates the whole user
// instead, which takes no names from the log (sync_support.c, do_mailboxes). That passes a deleted folder whose name is too long.

const (
	// crashGap allows for the master's clock, which counts whole seconds.
	crashGap = 12 * time.Second
	// crashesKept is how long after its last crash a series ends.
	crashesKept = 2 * time.Minute
	// One crash proves nothing, because a restart of Cyrus or of its agent looks the same.
	refuseAfter, delayAfter = 2, 3
	maxFatal                = 100

	lookupRefusal = "NO sync_client has crashed on these mailboxes\r\n"
	// endSyncServer makes the process exit, as in cyrusadmin.Client.EndProcess.
	endSyncServer = "GET MAILBOXES {99999999999+}\r\n"
)

// crashes is a series of crashes of one backend's sync_client.
type crashes struct {
	fatal       map[csync.Request]bool // the commands that led to them
	count       int
	first, last time.Time
}

func (s *crashes) add(fatal csync.Request, now time.Time) {
	if now.Sub(s.last) > crashesKept {
		*s = crashes{fatal: map[csync.Request]bool{}, first: now}
	}
	if len(s.fatal) < maxFatal {
		s.fatal[fatal] = true
	}
	s.count, s.last = s.count+1, now
}

// response returns how to treat a command.
func (s *crashes) response(r csync.Request, ns mbox.Namespace, now time.Time) (delay time.Duration, refuse bool) {
	if now.Sub(s.last) > crashesKept {
		return 0, false
	}

	lastChance := s.count > delayAfter && isLookup(r) // after a repair, it can crash on another mailbox
	if lastChance || s.fatal[r] && s.count >= delayAfter {
		delay = max(0, crashGap-now.Sub(s.last))
	}
	return delay, s.fatal[r] && s.count >= refuseAfter && r.Kind == "GET MAILBOXES" && !isShared(ns, r.Mailbox)
}

// crashGuard is a session's part in that.
type crashGuard struct {
	treated  []csync.Request // each only once, because later log files have the same commands
	refusing atomic.Bool     // the response to the present command is replaced
	inUser   bool            // sync_client is replicating a whole user
}

// follow takes a command, and reports whether sync_client could retry it with the whole user. That retry has lookups too: of a
// folder whose checksum differs, and in 3.12 of all folders. If one is refused, sync_client gives up. A RESTART follows each user
// (sync_support.c, update_mailbox_once, do_user_main and sync_do_reader).
func (g *crashGuard) follow(r csync.Request) (retriable bool) {
	switch r.Kind {
	case "GET USER":
		g.inUser = true
	case "RESTART":
		g.inUser = false
	}
	return !g.inUser
}

// avoidCrash takes a command before it is forwarded.
func (c *session) avoidCrash(r csync.Request) {
	c.mu.Lock()
	delay, refuse := c.failures.crashes.response(r, c.admin.Namespace(), time.Now())
	c.mu.Unlock()

	if c.isLane() { // Cyrus's master does not run it
		delay = 0
	}
	retriable := c.guard.follow(r)
	refuse = refuse && retriable
	if delay == 0 && !refuse || slices.Contains(c.guard.treated, r) {
		return
	}

	c.guard.treated = append(c.guard.treated, r)
	c.guard.refusing.Store(refuse)
	if refuse {
		c.host.Log.Warn("sync_client has crashed on a user's mailboxes; it replicates the whole user instead", "backend", c.backend, "mailbox", r.Mailbox)
	}

	c.delayed.Store(true)
	defer c.delayed.Store(false)
	sleep.For(c.ctx, delay)
}

// filter returns what sync_client gets for some bytes of a response.
func (g *crashGuard) filter(data []byte, complete bool) []byte {
	switch {
	case !g.refusing.Load():
		return data
	case !complete:
		return nil
	}
	g.refusing.Store(false)
	return []byte(lookupRefusal)
}

func (f *failure) isQuota() bool { return f != nil && strings.HasSuffix(f.Kind, "QUOTA") }

// crashesClient reports whether sync_client retries the change as a user without a name (sync_support.c, sync_do_reader).
func (f *failure) crashesClient() bool {
	return f.isQuota() || f != nil && strings.HasSuffix(f.Kind, "ANNOTATION")
}

// recordHangUp runs when the backend sends no more. Between two commands, that is how a crash looks.
func (c *session) recordHangUp(replica io.Writer) {
	last, _ := c.dialogue.current()
	orderly := last.Kind == "EXIT" || last.Kind == "NOOP"
	if orderly || c.ctx.Err() != nil || !c.dialogue.idle() {
		return
	}

	refused := c.dialogue.refused()
	withinBatch := isLookup(last) || uploads(last) || last.Kind == "GET FULLMAILBOX"
	c.failing.Do(func() {
		switch {
		case refused.crashesClient():
			c.recordCrash(refused.Request, refused)
		case withinBatch:
			c.recordCrash(last, nil)
			c.raiseSharedModSeqs(append(c.lookup.listed(), mbox.Name(last.Mailbox)))
		case refused != nil:
			c.recordFailure(refused, time.Now())
		}
	})

	// The process would keep the lock on all quotas while it waits for its next client (mboxlist.c, mboxlist_setquotas).
	if refused.isQuota() {
		_, _ = io.WriteString(replica, endSyncServer) // if this fails, it has exited already
	}
}

func (c *session) recordCrash(fatal csync.Request, refused *failure) {
	overlong, now := overlongShared(c.host.State(), c.admin.Namespace(), c.backend, fatal), time.Now()

	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.failures
	if b.crashes.last.Sub(c.began) > time.Second { // no retry: a restart of the agent ends many sessions at once
		return
	}

	b.crashes.add(fatal, now)
	b.stuck = stuck{failure: refused, count: b.crashes.count, first: b.crashes.first, last: now, took: crashGap / 2,
		subject: fatal, crashed: true, overlong: overlong}
	if b.stuck.current(now) {
		c.logRefusal(c.backend, b.stuck.cause(c.backend, c.replica))
	}
}

// overlongShared returns the latest deleted shared mailbox whose name can have made a command fatal. After ctl_mboxlist -m, the map has
// the truncated name.
func overlongShared(v *fsm.View, ns mbox.Namespace, backend mbox.Server, fatal csync.Request) mbox.Name {
	if fatal.Kind != "GET MAILBOXES" || !isShared(ns, fatal.Mailbox) {
		return ""
	}

	var latest mbox.Entry
	v.AscendAt(string(backend)+"!", func(e mbox.Entry) bool {
		overlong := len(e.Name) >= cyrusadmin.SafeNameLen && ns.IsDeleted(e.Name) && isShared(ns, string(e.Name))
		if overlong && e.Index > latest.Index {
			latest = e
		}
		return true
	})
	return latest.Name
}
