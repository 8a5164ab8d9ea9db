package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A marker is a subscription of a user who does not exist. It is no mailbox, so it is in no listing and not in the map. Cyrus logs
// and replicates each subscription on its own, so callers do not disturb each other, if they write in turn.
//
// sync_client finishes one log file before it takes the next (sync_client.c, do_daemon_work). When a second marker has arrived
// that was written after the first had arrived, everything before the first has therefore been processed.
//
// Adding or removing a subscription costs each server two disk syncs (mboxlist.c, mboxlist_changesub; sync_log.c, sync_log_base).
// So a repeated Sync uses the removal of the previous one's marker as its second marker. It cannot remove its own first marker
// instead: when sync_client repeats a failed log file, it sends each subscription's current state (sync_support.c, user_sub).

const (
	commandLimit = 10 * time.Second
	// The replica is polled at a tenth of the time waited so far, within these bounds.
	minPoll, maxPoll = 10 * time.Millisecond, time.Second
	// rewriteAfter doubles with each marker of one wait. It is above the 100 ms for which an idle sync_client sleeps.
	rewriteAfter = 250 * time.Millisecond
	// An overdue marker is followed by another after a quarter of the wait, so that a repaired sync log is soon noticed.
	maxRewrite = 5 * time.Minute
	// overdueAfter is when a marker may never arrive: the log was deleted, or the imapd that took it writes none.
	overdueAfter = 8 * time.Second
	// directAfter is how many markers in a row must arrive at once and past the relays to show direct, synchronous replication.
	directAfter = 3
	// abandonedAfter is when the marker of a coordinator that has crashed is removed.
	abandonedAfter = 24 * time.Hour
	// maxSpareAge keeps a marker from being reused when a sweep might remove it.
	maxSpareAge  = time.Hour
	cleanupLimit = time.Second
)

// ErrBehind means that a marker had not arrived when the caller's context ended.
var ErrBehind = errors.New("the replica is behind")

// serverError is a failure of the backend or of the replica.
type serverError struct {
	Server mbox.Server
	Err    error
}

func (e *serverError) Error() string { return fmt.Sprintf("%s: %v", e.Server, e.Err) }
func (e *serverError) Unwrap() error { return e.Err }

// The ways by which replication reaches a replica.
const (
	RouteRelay  = "relay"
	RouteDirect = "direct"
)

// Sync returns when the replica has received all that the backend had logged for replication before the call. It runs on any
// coordinator. Cyrus requeues a mailbox that is locked, and does not log what was there before replication was set up, so
// callers also compare the mailboxes that they depend on.
func Sync(ctx context.Context, h *service.Host, a *backends.Admin, backend, replica mbox.Server, limit time.Duration) (Point, error) {
	p := Pair{Host: h, Admin: *a, Backend: backend, Replica: replica, flushes: true}
	defer p.Close()
	return p.SyncWithin(ctx, limit)
}

// Pair keeps its connections from one Sync to the next. It is used by one goroutine.
type Pair struct {
	Host             *service.Host
	Admin            backends.Admin
	Backend, Replica mbox.Server
	// Waiting, if set, is called whenever both servers have responded while a marker is on its way.
	Waiting func()

	repeats  bool // Sync is called regularly, keeps a spare, and raises the restore counter
	flushes  bool // Sync also waits for a restored backend, which may replicate directly
	restored bool // the result of the last comparison of the restore counters
	clients  map[mbox.Server]*cyrusadmin.Client
	written  []string // markers to remove from the backend
	arrived  string   // the last marker that was added to the replica
	spare    string   // a marker of the last Sync that is still on both servers
}

// Sync is like the function Sync, but fails at once for a restored backend. Its error is a *serverError, or wraps ErrBehind or
// relay.ErrRestored.
func (p *Pair) Sync(ctx context.Context) (Point, error) {
	present, err := p.prepare(ctx)
	point := Point{Index: p.Host.State().Index(), Time: p.Host.Now()}
	if err == nil {
		err = p.sendTwo(ctx, present)
	}
	if err != nil && ctx.Err() != nil {
		return Point{}, fmt.Errorf("%w: %s has not received the latest changes of %s; check that sync_client runs there", ErrBehind, p.Replica, p.Backend)
	} else if err != nil {
		return Point{}, err
	}
	point.Seen = p.Host.Now()
	return point, p.removeWritten(ctx)
}

// prepare returns the markers of both servers, if new ones may be written.
func (p *Pair) prepare(ctx context.Context) ([]string, error) {
	// The backend is read first, so that it counts as seen whatever the replica does, and no marker is written for an absent replica.
	if err := p.sweep(ctx); err != nil {
		return nil, err
	}
	present, restored, err := p.readCounters(ctx)
	if err != nil {
		return nil, err
	}

	p.restored = restored
	if restored && !p.flushes {
		return nil, fmt.Errorf("%s: %w; see murderctl doctor", p.Backend, relay.ErrRestored)
	}
	return present, nil
}

func (p *Pair) sendTwo(ctx context.Context, present []string) error {
	spare, first := p.spare, newMarker(p.Host.Now())
	if p.repeats {
		first = p.nextCounter(present)
	}
	p.releaseSpare()
	there, err := p.send(ctx, first)
	if err != nil {
		return err
	}

	if !slices.Contains(there, first) {
		first = p.arrived
	}
	p.written = append(p.written, p.superseded(present, first)...)
	second := newMarker(p.Host.Now())
	if slices.Contains(there, spare) && slices.Contains(p.written, spare) && p.age(spare) < maxSpareAge {
		second = relay.MarkerRemoval + spare
	}
	if _, err := p.send(ctx, second); err != nil {
		return err
	}

	if p.repeats {
		p.spare = first
		p.forget(first)
	}
	return nil
}

func (p *Pair) releaseSpare() {
	if p.spare != "" {
		p.removeLater(p.spare)
		p.spare = ""
	}
}

// removeLater skips a marker with the restore counter, which stays until it is superseded.
func (p *Pair) removeLater(marker string) {
	if p.counter(marker) == 0 {
		p.written = append(p.written, marker)
	}
}

func (p *Pair) forget(marker string) {
	p.written = slices.DeleteFunc(p.written, func(m string) bool { return m == marker })
}

// ping checks that both servers respond, and writes nothing.
func (p *Pair) ping(ctx context.Context) error {
	if err := p.at(ctx, p.Backend, noop); err != nil {
		return err
	}
	return p.at(ctx, p.Replica, noop)
}

func noop(ctx context.Context, c *cyrusadmin.Client) error {
	_, err := c.States(ctx, nil)
	return err
}

// SyncWithin is Sync with a time limit that begins after the logins, which can be slow.
func (p *Pair) SyncWithin(ctx context.Context, limit time.Duration) (Point, error) {
	for _, server := range []mbox.Server{p.Backend, p.Replica} {
		if _, err := p.client(ctx, server); err != nil {
			return Point{}, err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return p.Sync(ctx)
}

// Route returns the way by which the markers of the last Sync came, or "" if that cannot be told.
func (p *Pair) Route(ctx context.Context) string {
	passed := func(o relay.Observation) bool { return o.Passed[p.arrived] > 0 }
	switch o := relay.Observe(ctx, p.Host, p.Backend, passed, p.arrived); {
	case passed(o):
		return RouteRelay
	case o.Partial || p.arrived == "":
		return ""
	}
	return RouteDirect
}

// Close removes the markers that are under way, and logs out.
func (p *Pair) Close() {
	// After a change of roles, a removal would never be replicated. The new backend's sweep does it.
	if p.spare != "" && !p.Host.State().Standby(p.Backend) {
		p.releaseSpare()
	}
	if p.clients[p.Backend] != nil {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupLimit)
		defer cancel()
		_ = p.removeWritten(ctx) // otherwise a later sweep does it
	}
	for _, c := range p.clients {
		c.Close()
	}
	clear(p.clients)
}

// send returns when sync_client has replicated next, or a later marker of this call. It returns the markers on the replica.
//
// With sync_rightnow_channel, imapd also replicates the marker itself, before it responds and whatever is waiting in the log
// (imapd.c, cmd_syncapply). So a marker counts if it arrives only after that response, or passes the relays twice. One that is
// there at once may also be the work of a fast sync_client, so more are written.
func (p *Pair) send(ctx context.Context, next string) ([]string, error) {
	var awaited, early []string
	twice := func(o relay.Observation) bool {
		return slices.ContainsFunc(early, func(m string) bool { return o.Passed[m] > 1 })
	}
	for began, due := time.Now(), time.Duration(0); ; {
		fresh := ""
		if waited := time.Since(began); waited >= due {
			due = waited + min(max(due, rewriteAfter), max(waited/4, overdueAfter), maxRewrite)
			overdue := waited >= overdueAfter
			if overdue {
				p.reconnect(ctx)
			}
			if overdue || len(awaited) == 0 {
				fresh, next = next, newMarker(p.Host.Now())
			}
		}
		if err := p.write(ctx, fresh); err != nil {
			return nil, err
		}
		there, err := p.markers(ctx, p.Replica)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(awaited, func(m string) bool { return hasArrived(there, m) }); i >= 0 {
			p.recordArrival(awaited[i])
			return there, nil
		}
		if hasArrived(there, fresh) {
			early = append(early, fresh)
		} else if fresh != "" {
			awaited = append(awaited, fresh)
		}
		if len(early) > 0 {
			o := relay.Observe(ctx, p.Host, p.Backend, twice, early...)
			// Direct synchronous replication hides its log from us. Only the comparison of mailboxes covers that.
			direct := len(early) >= directAfter && !o.Partial && !slices.ContainsFunc(early, func(m string) bool { return o.Passed[m] > 0 })
			if twice(o) || direct {
				p.recordArrival(early[len(early)-1])
				return there, nil
			}
		}
		if p.Waiting != nil {
			p.Waiting()
		}
		select {
		case <-time.After(min(max(time.Since(began)/10, minPoll), maxPoll)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func hasArrived(onReplica []string, marker string) bool {
	name, removal := strings.CutPrefix(marker, relay.MarkerRemoval)
	return slices.Contains(onReplica, name) != removal
}

// recordArrival ignores a removal: at a relay that does not count those, it would look like direct replication.
func (p *Pair) recordArrival(marker string) {
	if !strings.HasPrefix(marker, relay.MarkerRemoval) {
		p.arrived = marker
	}
}

func newMarker(now time.Time) string {
	return fmt.Sprintf("m%d-%s", now.Unix(), nonce())
}

func nonce() string { return strings.ToLower(rand.Text()[:12]) }

// age is 0 for a subscription that is no marker.
func (p *Pair) age(marker string) time.Duration {
	stamp, _, _ := strings.Cut(strings.TrimPrefix(marker, "m"), "-")
	at, err := strconv.ParseInt(stamp, 10, 64)
	if err != nil {
		return 0
	}
	return p.Host.Now().Sub(time.Unix(at, 0))
}

// write adds or removes a marker on the backend. Without one it only checks that the backend responds.
func (p *Pair) write(ctx context.Context, marker string) error {
	if marker == "" {
		return p.at(ctx, p.Backend, noop)
	}

	name, removal := strings.CutPrefix(marker, relay.MarkerRemoval)
	err := p.at(ctx, p.Backend, func(ctx context.Context, c *cyrusadmin.Client) error {
		if !removal {
			p.removeLater(name)
		}
		return p.Admin.WriteMarker(ctx, p.Backend, func() error { return c.Subscribe(ctx, relay.MarkerUser, mbox.Name(name), !removal) })
	})
	if err == nil && removal {
		p.forget(name)
	}
	return err
}

func (p *Pair) markers(ctx context.Context, server mbox.Server) (list []string, err error) {
	err = p.at(ctx, server, func(ctx context.Context, c *cyrusadmin.Client) error {
		names, err := c.Subscriptions(ctx, relay.MarkerUser)
		for _, name := range names {
			list = append(list, string(name))
		}
		return err
	})
	return list, err
}

// removeWritten removes markers from the backend. Replication removes them from the replica.
func (p *Pair) removeWritten(ctx context.Context) error {
	for len(p.written) > 0 {
		if err := p.write(ctx, relay.MarkerRemoval+p.written[0]); err != nil {
			return err
		}
	}
	return nil
}

// sweep removes the markers of a Sync that has failed, and abandoned ones.
func (p *Pair) sweep(ctx context.Context) error {
	there, err := p.markers(ctx, p.Backend)
	if err != nil {
		return err
	}
	for _, marker := range there {
		if p.age(marker) > abandonedAfter {
			p.removeLater(marker)
		}
	}
	return p.removeWritten(ctx)
}

func (p *Pair) client(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	if c := p.clients[server]; c != nil {
		return c, nil
	}
	c, err := p.Admin.Dial(ctx, server)
	if err != nil {
		return nil, &serverError{server, err}
	}
	if p.clients == nil {
		p.clients = map[mbox.Server]*cyrusadmin.Client{}
	}
	p.clients[server] = c
	return c, nil
}

// reconnect replaces the connection to the backend, if it accepts another. After a reload that turns on sync_log, an imapd
// keeps its old options until its client disconnects (master/service.c, main).
func (p *Pair) reconnect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	c, err := p.Admin.Dial(ctx, p.Backend)
	if err != nil {
		return // the next command on the old connection reports an outage
	}

	p.clients[p.Backend].Close()
	p.clients[p.Backend] = c
}

// at runs a command on a server. The command does not end with ctx at once, so that the connection stays usable for Close.
func (p *Pair) at(ctx context.Context, server mbox.Server, do func(context.Context, *cyrusadmin.Client) error) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	c, err := p.client(ctx, server)
	if err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanupLimit/4, cancel) })()
	if err := do(limited, c); err != nil {
		c.Close()
		delete(p.clients, server)
		return &serverError{server, err}
	}
	return nil
}
