package mailrepo

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"murder/internal/mbox"
	"murder/internal/spool"
)

const (
	healthName = "health.json.zst.age"
	// verifiers is how many objects are read back at once.
	verifiers = 4
)

// Fault is a corrupt or absent object that an account's backup needs.
type Fault struct {
	Object string    `json:"object"`
	Reason string    `json:"reason"`
	ID     string    `json:"id"`
	Name   mbox.Name `json:"name"`
}

func faultOf(e Entry, err *StoreError) Fault { return Fault{err.Object, err.Err.Error(), e.ID, e.Name} }

// Health is what checks have found. No backup depends on it.
type Health struct {
	Swept time.Time `json:"swept,omitzero"`
	// Faults stay until a run has stored their account again.
	Faults []Fault `json:"faults,omitempty"`
	// Verified is the ID at which the rotation of Maintain has stopped.
	Verified string `json:"verified,omitempty"`
}

// Health returns the zero value if nothing has been recorded, or if the record is corrupt.
func (r *Repository) Health(ctx context.Context) (h Health, _ error) {
	err := readJSON(ctx, r, healthName, &h)
	if errors.Is(err, ErrCorrupt) {
		return Health{}, nil
	}
	return h, err
}

func (r *Repository) changeHealth(ctx context.Context, change func(*Health)) error {
	r.healthMu.Lock()
	defer r.healthMu.Unlock()
	h, err := r.Health(ctx)
	if err != nil {
		return err
	}

	change(&h)
	return writeJSON(ctx, r, healthName, &h)
}

func (h *Health) add(faults []Fault) {
	known := map[[2]string]bool{}
	h.Faults = slices.DeleteFunc(append(h.Faults, faults...), func(f Fault) bool {
		key := [2]string{f.ID, f.Object}
		repeated := known[key]
		known[key] = true
		return repeated
	})
}

// Report records faults, so that the next run stores those accounts again.
func (r *Repository) Report(ctx context.Context, faults []Fault) error {
	if len(faults) == 0 {
		return nil
	}
	return r.changeHealth(ctx, func(h *Health) { h.add(faults) })
}

// Resolve removes the faults that a run has dealt with.
func (r *Repository) Resolve(ctx context.Context, resolved func(Fault) bool) error {
	return r.changeHealth(ctx, func(h *Health) { h.Faults = slices.DeleteFunc(h.Faults, resolved) })
}

// Verify reads back all that some backups need, and checks each message. It writes nothing. progress may be nil.
func (r *Repository) Verify(ctx context.Context, entries []Entry, progress func(done int)) (faults []Fault, _ error) {
	intact := spool.Table{Dir: r.TempDir} // large messages, which many accounts can share
	defer intact.Close()

	for i, e := range entries {
		found, err := r.verify(ctx, e, &intact)
		if err != nil {
			return faults, err
		}
		for _, err := range found {
			faults = append(faults, faultOf(e, err))
		}
		if progress != nil {
			progress(i + 1)
		}
	}
	return faults, nil
}

func (r *Repository) verify(ctx context.Context, e Entry, intact *spool.Table) ([]*StoreError, error) {
	if e.Index == "" {
		return nil, nil
	}
	x, err := r.OpenIndex(ctx, e)
	if fault, err := splitFault(err); fault != nil {
		return []*StoreError{fault}, nil
	} else if err != nil {
		return nil, err
	}
	defer x.Close()

	faults, err := x.files(ctx, verifiers, func(r row) bool { return !isLarge(r.object) || intact.Get(r.object) == 0 },
		func(m checked) error { return spool.Copy(io.Discard, m) })
	for _, o := range x.Objects {
		if isLarge(o.Name) {
			intact.Set(o.Name, 1)
		}
	}
	for _, fault := range faults {
		intact.Set(fault.Object, 0)
	}
	return faults, err
}
