package mailrepo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"murder/internal/mbox"
)

const (
	runsDir     = "runs/"
	accountsDir = "accounts/"
	largeDir    = "large/"
	erasedDir   = "erased/"

	runSuffix = ".json.zst.age"
	mapSuffix = ".map.zst.age"
	// timeLayout sorts by age.
	timeLayout = "20060102T150405.000Z"
	// clockTolerance is by how much the clocks of a writer and a reader may differ.
	clockTolerance = time.Hour
)

// ErrNoRun means that there is no backup from that time or before.
var ErrNoRun = errors.New("there is no backup yet")

// Run lists all accounts of a repository. One that the run has not read keeps its earlier entry.
type Run struct {
	Time     time.Time `json:"time"`
	Finished time.Time `json:"finished,omitzero"` // zero while it lasts, or if it was interrupted
	Accounts []Entry   `json:"accounts"`
}

// Entry is the backup of one account: a user, or one shared mailbox.
type Entry struct {
	// ID names its directory.
	ID string `json:"id,omitempty"`
	// Identity is that of its root folder. It survives a rename, and differs for a reused name.
	Identity string      `json:"identity,omitempty"`
	Name     mbox.Name   `json:"name"`
	Backend  mbox.Server `json:"backend"`
	// Index is the name of its index, or "" if it has never been saved.
	Index string `json:"index,omitempty"`
	// Saved is when it was last stored, or found unchanged.
	Saved time.Time `json:"saved,omitzero"`
	// Stamp is a hash of its state at that time, or "" if it has to be read again.
	Stamp    string `json:"stamp,omitempty"`
	Messages int    `json:"messages"`
	Bytes    int64  `json:"bytes"`
	// Failure is why the last attempt could not read the account.
	Failure string `json:"failure,omitempty"`
	// Unreadable describes the first few folders and messages that Cyrus could not send.
	Unreadable []string `json:"unreadable,omitempty"`

	// Run is the time of the run that this was read from.
	Run time.Time `json:"-"`
}

func formatTime(t time.Time) string { return t.UTC().Format(timeLayout) }

// timeOf returns the time with which an object's base name begins, or zero.
func timeOf(name string) time.Time {
	base := name[strings.LastIndexByte(name, '/')+1:]
	t, _ := time.Parse(timeLayout, base[:min(len(base), len(timeLayout))])
	return t
}

// Runs returns the times of all runs, oldest first.
func (r *Repository) Runs(ctx context.Context) (times []time.Time, _ error) {
	err := r.store.List(ctx, runsDir, func(name string) error {
		if t := timeOf(name); name == runsDir+formatTime(t)+runSuffix {
			times = append(times, t)
		}
		return nil
	})
	slices.SortFunc(times, time.Time.Compare)
	return times, err
}

// ReadRun returns a run without the accounts that have been erased.
func (r *Repository) ReadRun(ctx context.Context, t time.Time) (*Run, error) {
	erased, err := r.Erased(ctx)
	if err != nil {
		return nil, err
	}
	run := new(Run)
	if err := readJSON(ctx, r, runsDir+formatTime(t)+runSuffix, run); err != nil {
		return nil, err
	}

	run.Accounts = slices.DeleteFunc(run.Accounts, func(e Entry) bool { return erased[e.ID] })
	for i := range run.Accounts {
		run.Accounts[i].Run = t
	}
	return run, nil
}

// SplitRuns separates the runs up to a time from the later ones.
func SplitRuns(times []time.Time, at time.Time) (until, later []time.Time) {
	if i := slices.IndexFunc(times, at.Before); i >= 0 {
		return times[:i], times[i:]
	}
	return times, nil
}

// RunAt returns the newest run that did not begin after a time.
func (r *Repository) RunAt(ctx context.Context, at time.Time) (*Run, error) {
	times, err := r.Runs(ctx)
	if err != nil {
		return nil, err
	}

	until, later := SplitRuns(times, at)
	switch {
	case len(until) > 0:
		return r.ReadRun(ctx, until[len(until)-1])
	case len(later) > 0:
		return nil, fmt.Errorf("%w at that time; the oldest is from %s", ErrNoRun, later[0].Format(time.RFC3339))
	}
	return nil, ErrNoRun
}

// Latest returns the newest run. One with a time in the future, from a wrong clock, counts only if there is no other.
func (r *Repository) Latest(ctx context.Context, now time.Time) (*Run, error) {
	run, err := r.RunAt(ctx, now.Add(clockTolerance))
	if errors.Is(err, ErrNoRun) {
		return r.RunAt(ctx, now.AddDate(1000, 0, 0))
	}
	return run, err
}

// History returns the matching entries of all runs that have an index, newest first. It skips a corrupt run, which Sweep reports.
func (r *Repository) History(ctx context.Context, match func(Entry) bool) (found []Entry, _ error) {
	times, err := r.Runs(ctx)
	if err != nil {
		return nil, err
	}

	for _, t := range slices.Backward(times) {
		run, err := r.ReadRun(ctx, t)
		if errors.Is(err, ErrCorrupt) {
			continue
		} else if err != nil {
			return nil, err
		}
		found = append(found, slices.DeleteFunc(run.Accounts, func(e Entry) bool { return e.Index == "" || !match(e) })...)
	}
	return found, nil
}

// WriteRun stores a run, after the backup of the map that saveMap writes.
func (r *Repository) WriteRun(ctx context.Context, run *Run, saveMap func(io.Writer) error) error {
	if err := r.checkWriter(ctx); err != nil {
		return err
	}
	if err := r.write(ctx, runsDir+formatTime(run.Time)+mapSuffix, saveMap); err != nil {
		return fmt.Errorf("saving the map: %w", err)
	}
	return writeJSON(ctx, r, runsDir+formatTime(run.Time)+runSuffix, run)
}

// OpenMap returns a run's backup of the map.
func (r *Repository) OpenMap(ctx context.Context, t time.Time) (io.ReadCloser, error) {
	o, err := r.open(ctx, runsDir+formatTime(t)+mapSuffix)
	if err != nil {
		return nil, err
	}
	return o, nil
}

// Erased returns the IDs that Erase has been called for.
func (r *Repository) Erased(ctx context.Context) (map[string]bool, error) {
	ids := map[string]bool{}
	return ids, r.store.List(ctx, erasedDir, func(name string) error {
		ids[strings.TrimPrefix(name, erasedDir)] = true
		return nil
	})
}

// Erase removes an account from all runs, and deletes its objects. Its large messages go at the next Sweep, which is then due.
// No run may be in progress.
func (r *Repository) Erase(ctx context.Context, id string) error {
	if !validID.MatchString(id) {
		return fmt.Errorf("invalid account ID %q", id)
	}

	// The marker comes last, because it hides the account from a repetition of the command.
	err := r.store.List(ctx, accountsDir+id+"/", func(name string) error { return r.store.Delete(ctx, name) })
	if err != nil {
		return err
	}
	err = r.changeHealth(ctx, func(h *Health) {
		h.Swept, h.Faults = time.Time{}, slices.DeleteFunc(h.Faults, func(f Fault) bool { return f.ID == id })
	})
	if err != nil {
		return err
	}
	return r.write(ctx, erasedDir+id, func(io.Writer) error { return nil })
}
