package unexpunge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// Deliveries wait while Cyrus parses the messages of one batch.
	batchMessages = 500
	batchBytes    = 32 << 20
	maxAttempts   = 100 // for one batch
)

// Apply restores the messages, and returns those that it has restored, also with an error. mayWrite can stop it before each batch.
func (p *Plan) Apply(ctx context.Context, mayWrite func(mbox.Name) error) (done []Total, err error) {
	done = []Total{}
	for _, f := range p.folders {
		total, err := p.restore(ctx, f, mayWrite)
		if total.Messages > 0 {
			done = append(done, total)
		}
		if err != nil {
			return done, fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return done, nil
}

func (p *Plan) restore(ctx context.Context, f *folder, mayWrite func(mbox.Name) error) (Total, error) {
	total := Total{Name: f.Name}
	for batch := range f.batches {
		staged, err := p.stage(ctx, f, batch)
		if err != nil {
			return total, err
		}
		if err := mayWrite(f.Name); err != nil {
			return total, err
		}

		if err := p.readModSeq(ctx); err != nil {
			return total, err
		}
		added, err := p.appendAbsent(ctx, f, staged)
		if err != nil {
			return total, err
		}
		total.add(added)
		if err := p.c.Unstage(ctx); err != nil {
			return total, err
		}
	}
	return total, nil
}

func (p *Plan) readModSeq(ctx context.Context) error {
	states, err := p.c.States(ctx, p.names)
	for _, f := range states {
		p.modSeq = max(p.modSeq, f.ModSeq)
	}
	return err
}

func (f *folder) batches(yield func([]*message) bool) {
	start, size := 0, int64(0)
	for i, m := range f.messages {
		size += int64(m.record.Size) + int64(m.record.Memory())
		if end := i + 1; end-start == batchMessages || size >= batchBytes || end == len(f.messages) {
			if !yield(f.messages[start:end]) {
				return
			}
			start, size = end, 0
		}
	}
}

// stage returns those of the messages that have a file, and counts the others.
func (p *Plan) stage(ctx context.Context, f *folder, batch []*message) ([]*message, error) {
	from, guids := []mbox.Name{f.Name}, []string(nil)
	for _, m := range batch {
		guids = append(guids, m.record.GUID)
		if !slices.Contains(from, m.last.folder.Name) {
			from = append(from, m.last.folder.Name)
		}
	}

	missing, err := p.c.Reserve(ctx, f.Partition, from, guids)
	p.Purged += len(missing)
	return slices.DeleteFunc(slices.Clone(batch), func(m *message) bool { return missing[m.record.GUID] }), err
}

// appendAbsent appends and returns the staged messages that no other run has restored meanwhile.
func (p *Plan) appendAbsent(ctx context.Context, f *folder, staged []*message) ([]*message, error) {
	for range maxAttempts {
		current, err := p.catchUp(ctx, f)
		if err != nil {
			return nil, err
		}
		staged = slices.DeleteFunc(staged, func(m *message) bool { return m.presentIn != nil })
		if len(staged) == 0 {
			return nil, nil
		}
		if !current {
			continue
		}

		records := make([]cyrusadmin.Record, len(staged))
		for i, m := range staged {
			records[i] = m.record
		}
		p.modSeq = max(p.modSeq, f.ModSeq) + 1
		switch err := p.c.Reappend(ctx, f.Folder, records, p.modSeq, time.Now()); {
		case err == nil:
			f.LastUID += uint32(len(records))
			return staged, nil
		case !errors.Is(err, cyrusadmin.ErrChanged):
			return nil, err
		}
	}
	return nil, errors.New("the folder changes too often")
}

// catchUp reads a folder's state, and notes the messages that have arrived in it. Reading those takes time, so the state is
// current only if there were none.
func (p *Plan) catchUp(ctx context.Context, f *folder) (current bool, _ error) {
	state, err := p.c.Folder(ctx, f.Name)
	current = state.LastUID == f.LastUID
	if err == nil && !current {
		state, err = p.c.EachRecord(ctx, f.Name, func(r cyrusadmin.Record) {
			if m := p.messages[r.GUID]; m != nil && r.UID > f.LastUID { // also if expunged: the user may have moved it already
				m.presentIn = f
			}
		})
	}
	if err != nil {
		return false, err
	}
	return current, f.advance(state)
}
