package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

const (
	defaultParallel   = 8
	defaultPerBackend = 2
	maxNameLen        = 400 // so that a move's parameters fit into its job item
	maxTitleLen       = 200
)

// route is a source and a target.
type route struct {
	from, to  mbox.Server
	partition string
}

var operation = backends.Operation{Name: "moves"}

// Submit checks a plan, stores it and returns its number. The plan then runs without the caller.
func (s *Service) Submit(ctx context.Context, o Options, moves []Request) (uint32, error) {
	v, err := s.admin.Begin(ctx, operation)
	if err != nil {
		return 0, err
	}
	if len(moves) == 0 {
		return 0, outcome.Refuse("the plan has no moves")
	}
	limits, err := o.resolve(s.cfg.Settings())
	if err != nil {
		return 0, err
	}
	ns := s.namespace()
	items := make([]fsm.ItemSpec, len(moves))
	for i, r := range moves {
		if err := checkRequest(v, ns, r); err != nil {
			return 0, outcome.Refuse("%s %v", displayName(ns, r.Name), err)
		}
		e, _ := v.Get(r.Name)
		items[i] = fsm.ItemSpec{Name: string(r.Name), Resources: fsm.MoveResources(r.From, r.To), Size: max(r.Size, 1),
			Params: encode(params{Name: displayName(ns, r.Name), Partition: r.Partition, FromPartition: e.Location.Partition()})}
	}
	if err := checkLinks(v, o, moves); err != nil {
		return 0, err
	}
	if err := s.checkRoutes(ctx, moves); err != nil {
		return 0, err
	}
	if err := s.clearLinks(ctx, v, moves...); err != nil {
		return 0, err
	}
	if !o.Now { // last, so that no lookup during the checks is missed
		limits.Delay = uint64(s.cfg.MTAWait.Needed(ctx).For.Milliseconds())
	}

	title := o.Title
	o.Title = ""
	id, err := s.runner.Submit(ctx, fsm.JobSpec{Kind: jobKind, Title: shorten(title, maxTitleLen), By: o.By, Params: encode(o), Limits: limits}, items)
	if err == nil {
		s.host.Log.Info("a plan of moves has started", "plan", id, "title", title, "moves", len(moves), "by", o.By)
	}
	return id, err
}

// resolve fills in the defaults, and returns the limits for the job runner.
func (o *Options) resolve(settings Settings) (fsm.JobLimits, error) {
	o.Parallel, o.PerBackend, o.Rate = cmp.Or(o.Parallel, defaultParallel), cmp.Or(o.PerBackend, defaultPerBackend), cmp.Or(o.Rate, settings.Rate)
	l := fsm.JobLimits{Parallel: o.Parallel, PerResource: o.PerBackend, Rate: o.Rate}
	if o.PerHour > 0 {
		l.Interval = uint64(time.Hour.Milliseconds()) / uint64(o.PerHour)
	}
	if o.Parallel > fsm.MaxJobParallel {
		return l, outcome.Refuse("at most %d moves can run at a time", fsm.MaxJobParallel)
	}
	if o.Window == "" {
		return l, nil
	}
	first, second, _ := strings.Cut(o.Window, "-")
	start, err := time.Parse("15:04", strings.TrimSpace(first))
	end, err2 := time.Parse("15:04", strings.Replace(strings.TrimSpace(second), "24:00", "00:00", 1))
	if err != nil || err2 != nil {
		return l, outcome.Refuse("%q is not a time window: write it like 22:00-06:00", o.Window)
	}
	l.WindowStart, l.WindowEnd = uint32(start.Hour()*60+start.Minute()), uint32(end.Hour()*60+end.Minute())
	return l, nil
}

func displayName(ns mbox.Namespace, name mbox.Name) string {
	if user, ok := ns.Owner(name); ok && name.IsInbox() {
		return string(user)
	}
	return string(name)
}

func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "..."
}

// checkRequest says why a name cannot be moved, in words that follow the name.
func checkRequest(v *fsm.View, ns mbox.Namespace, r Request) error {
	e, exists := v.Get(r.Name)
	open, inMove := v.MoveOf(r.Name)
	switch {
	case !exists:
		return errors.New("is not in the map")
	case fsm.MoveRoot(r.Name) != r.Name:
		return fmt.Errorf("belongs to a user, and only whole users can be moved: %s", admin.Suggest("move user", displayName(ns, fsm.MoveRoot(r.Name))))
	case inMove && isAborting(v, open.ID):
		return fmt.Errorf("is in move %[1]s, which is being aborted: repeat the command when murderctl move show %[1]s says aborted", backends.MoveID(open.ID))
	case inMove:
		return fmt.Errorf("is in move %[1]s: see murderctl move show %[1]s", backends.MoveID(open.ID))
	case ns.IsDeleted(r.Name):
		return errors.New("is a deleted mailbox, which Cyrus cannot move")
	case strings.ContainsAny(string(r.Name), "*%"): // Cyrus: imapd.c, cmd_xfer takes a pattern
		return errors.New("contains a wildcard, so Cyrus would move other mailboxes too: rename it first")
	case cyrussync.Movable(r.Name) != nil:
		return fmt.Errorf("has an unsuitable name: %w", cyrussync.Movable(r.Name))
	case len(encode(params{Name: string(r.Name)})) > maxNameLen:
		return errors.New("has too long a name: rename it first")
	case v.Standby(r.From):
		return fmt.Errorf("is on %s, which is fenced or a replica", r.From)
	case v.Standby(r.To):
		return fmt.Errorf("cannot go to %s, which is fenced or a replica", r.To)
	case e.Location.Server() == r.To:
		return fmt.Errorf("is already on %s", r.To)
	case e.Location.Server() != r.From:
		return fmt.Errorf("is on %s, not on %s", e.Location.Server(), r.From)
	}
	return cmp.Or(checkPartition(r.Partition), checkRecord(e, r.From))
}

// checkRecord says why a mailbox cannot move with the others of its user.
func checkRecord(e mbox.Entry, from mbox.Server) error {
	switch {
	case e.Location.Server() != from:
		return fmt.Errorf("has the mailbox %s on %s instead of %s: see murderctl doctor", e.Name, e.Location.Server(), from)
	case e.Missing:
		return fmt.Errorf("has the mailbox %s that %s lacks: see murderctl doctor", e.Name, from)
	case e.State != mbox.Active:
		return fmt.Errorf("has the mailbox %s that is being created or moved", e.Name)
	}
	return nil
}

func checkPartition(name string) error {
	if len(name) > 64 || strings.ContainsFunc(name, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.", r))
	}) {
		return outcome.Refuse("%q is not a partition name", name)
	}
	return nil
}

// checkRoutes logs in to each backend of a plan once, and refuses Cyrus before 3.2, and a target that is older than its source.
func (s *Service) checkRoutes(ctx context.Context, moves []Request) error {
	versions := make(map[mbox.Server]cyrusadmin.Version)
	for _, r := range moves {
		for _, server := range []mbox.Server{r.From, r.To} {
			if _, known := versions[server]; known {
				continue
			}
			c, err := s.dial(ctx, server)
			if err != nil {
				return outcome.Refuse("connecting to %s: %v", server, err)
			}
			if err := c.CheckRelease(ctx); err != nil {
				c.Close()
				return outcome.Refuse("%s: %v", server, err)
			}
			versions[server], err = c.Version(ctx)
			if c.Close(); err != nil {
				return fmt.Errorf("%s: %w", server, err)
			}
		}
		if from, to := versions[r.From], versions[r.To]; to.OlderSeries(from) {
			return outcome.Refuse("%s runs Cyrus %v, which is older than %v on %s and may not read its mailboxes: upgrade %[1]s first", r.To, to, from, r.From)
		}
	}
	return nil
}
