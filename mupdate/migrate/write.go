package migrate

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"

	"murder/internal/mbox"
	"murder/mupdate"
)

func (m *Master) laneOf(name mbox.Name) *lane {
	return m.writes[maphash.String(m.seed, string(name))%lanes]
}

// Pass sends a backend's write as it is; the verdict is the master's. mbox.ErrUnavailable: nothing was sent.
// mbox.ErrUnknownOutcome: it may have been done. It takes at most 5.2 s.
func (m *Master) Pass(ctx context.Context, w mbox.Write) (mbox.Verdict, error) {
	v, err := use(ctx, m, m.laneOf(w.Name), m.limit.pass, true, func(c *mupdate.Client, j *job) (mbox.Verdict, error) {
		return m.pass(c, j, &w)
	})
	if !errors.Is(err, mbox.ErrUnknownOutcome) {
		return v, err
	}
	// The answer is lost or late. If the map is as the write wants it, that is an answer, too.
	look, cancel := context.WithTimeout(ctx, m.limit.look)
	defer cancel()
	if c, dialErr := m.dial(look, m.limit.look); dialErr == nil {
		defer c.Close()
		if e, there, findErr := c.Find(look, w.Name); findErr == nil && fulfilled(&w, e, there) {
			return mbox.Verdict{Outcome: mbox.Done}, nil
		}
	}
	return v, err
}

func fulfilled(w *mbox.Write, e mbox.Entry, there bool) bool {
	switch w.Kind {
	case mbox.Delete:
		return !there
	case mbox.Activate:
		return there && e.State == mbox.Active && e.Location == w.Location && e.ACL == w.ACL
	}
	return there && e.State == mbox.Reserved && e.Location == w.Location
}

func (m *Master) pass(c *mupdate.Client, j *job, w *mbox.Write) (mbox.Verdict, error) {
	verdict := func(o mbox.Outcome) (mbox.Verdict, error) { return mbox.Verdict{Outcome: o}, nil }
	// Cyrus: mupdate.c, cmd_set: to 3.12.1 it looks at the record of a name that has none, and dies.
	if w.Kind == mbox.Delete || w.Kind == mbox.Deactivate {
		e, there, err := c.Find(m.ctx, w.Name)
		switch {
		case err != nil:
			return mbox.Verdict{}, err
		case w.Kind == mbox.Delete && !there:
			return verdict(mbox.Done)
		case !there:
			return verdict(mbox.NotExist)
		case w.Kind == mbox.Deactivate && fulfilled(w, e, there): // a backend sends it again if it has heard no answer
			return verdict(mbox.Done)
		case w.Kind == mbox.Deactivate && e.State != mbox.Active:
			return verdict(mbox.NotActive)
		}
	}
	if !j.send() {
		return mbox.Verdict{}, errLeft
	}
	var err error
	switch w.Kind {
	case mbox.Reserve:
		err = c.Reserve(m.ctx, w.Name, w.Location)
	case mbox.Activate:
		err = c.Activate(m.ctx, w.Name, w.Location, w.ACL)
	case mbox.Deactivate:
		err = c.Deactivate(m.ctx, w.Name, w.Location)
	case mbox.Delete:
		err = c.Delete(m.ctx, w.Name)
	default:
		return mbox.Verdict{}, fmt.Errorf("MUPDATE has no %v", w.Kind)
	}
	var refusal *mupdate.ResponseError
	switch {
	case err == nil:
		return verdict(mbox.Done)
	case !errors.As(err, &refusal) || refusal.Status == "BYE":
		return mbox.Verdict{}, err
	case refusal.Status == "NO" && w.Kind == mbox.Reserve:
		// Its only reason. Who holds the name is worth a look: backends show the refusal to people.
		e, there, err := c.Find(m.ctx, w.Name)
		if err == nil && there && e.Location.Fits(w.Location) {
			// The backend has it already. Cyrus: mboxlist_renamemailbox changes the backend's own list first; a
			// ctl_mboxlist -m that reads the new name there activates it before the RESERVE comes.
			return verdict(mbox.Done)
		}
		return mbox.Verdict{Outcome: mbox.Exists, Holder: e.Location}, err
	case refusal.Status == "NO" && w.Kind == mbox.Deactivate:
		return verdict(mbox.NotActive)
	}
	return mbox.Verdict{}, unavailable(fmt.Errorf("the old MUPDATE master %s refuses writes: %w", m.address(), err))
}

// Bring makes the master's record of a name equal to ours; an absent one is deleted. It takes at most a second, three more
// where it connects first, and none while an earlier write of the same connection is unanswered. The errors are those of
// Pass.
func (m *Master) Bring(ctx context.Context, name mbox.Name, e mbox.Entry, there bool) error {
	if !there {
		e = mbox.Entry{}
	}
	e.Name = name
	l := m.laneOf(name)
	_, err := use(ctx, m, l, l.allow(m.limit.bring), false, func(c *mupdate.Client, j *job) (struct{}, error) {
		err := m.bring(c, j, e)
		if errors.As(err, new(*mupdate.ResponseError)) {
			err = unavailable(fmt.Errorf("the old MUPDATE master %s refuses updates: %w", m.address(), err))
		}
		return struct{}{}, err
	})
	return err
}

func (m *Master) bring(c *mupdate.Client, j *job, want mbox.Entry) error {
	if want.State == mbox.Active {
		if !j.send() {
			return errLeft
		}
		return c.Activate(m.ctx, want.Name, want.Location, want.ACL)
	}
	have, there, err := c.Find(m.ctx, want.Name)
	if err != nil || have.State == want.State && have.Location == want.Location {
		return err
	}
	if !j.send() {
		return errLeft
	}
	if want.State == mbox.Reserved && have.State == mbox.Active {
		return c.Deactivate(m.ctx, want.Name, want.Location) // it takes the new place over
	}
	if there {
		if err := c.Delete(m.ctx, want.Name); err != nil || want.State == mbox.Absent {
			return err
		}
	}
	return c.Reserve(m.ctx, want.Name, want.Location)
}

// Find asks the master for a record, on a connection that writes do not use.
func (m *Master) Find(ctx context.Context, name mbox.Name) (mbox.Entry, bool, error) {
	e, err := use(ctx, m, m.asks, m.limit.ask, true, func(c *mupdate.Client, _ *job) (mbox.Entry, error) {
		e, _, err := c.Find(m.ctx, name)
		return e, err
	})
	return e, err == nil && e.State != mbox.Absent, err
}

// List yields the master's records in its order. Its writers wait meanwhile.
func (m *Master) List(ctx context.Context, yield func(mbox.Entry) error) error {
	c, err := m.dial(ctx, dumpTime)
	if err != nil {
		return unavailable(err)
	}
	defer c.Close()
	return c.List(ctx, "", yield)
}
