package cyrussync

import (
	"context"
	"math"
	"time"

	"murder/internal/bulk"
	"murder/internal/cyrusadmin"
)

const (
	// folderCost is the work of replicating a folder apart from its messages, in the unit of package bulk.
	folderCost = 128 << 10
	// resendsPerMessage is how many records Cyrus sends again in the time that it replicates one new message.
	resendsPerMessage = 10
	// modSeqBlock is how many records share an entry of unsentModSeqs.
	modSeqBlock = 64
)

// pacing is the part that the target has received since its replica last caught up.
type pacing struct {
	sizer bulk.Sizer
	cost  int64
}

// applyPaced writes a batch to the target, and waits for its replica if that completes a part.
func (p *Pair) applyPaced(ctx context.Context, state cyrusadmin.Folder, records []cyrusadmin.Record, cost int64) error {
	if err := p.written(p.Target.Apply(ctx, state, records)); err != nil {
		return err
	}
	return p.pace(ctx, cost)
}

func (p *Pair) pace(ctx context.Context, cost int64) error {
	if p.part.cost += folderCost + cost; p.Pace == nil || p.part.cost < p.part.sizer.Limit() {
		return nil
	}

	began := time.Now()
	if err := p.Pace(ctx); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return keep(ErrReplicaBehind, "replication from %s does not keep up: %v", server(p.Target), err)
	}
	p.part.sizer.Record(p.part.cost, time.Since(began))
	p.part.cost = 0
	return nil
}

// completesPart reports whether a batch should be written now. Cyrus will send the replica resent older records with it, so a
// much smaller batch would take no less time.
func (p *Pair) completesPart(b batch, resent int) bool {
	least := int64(resent/resendsPerMessage) * bulk.Cost(0)
	return p.Pace != nil && p.part.cost+b.cost >= max(p.part.sizer.Limit(), least)
}

// unsentModSeqs finds the highest modseq that an unfinished copy can claim. Cyrus sends the replica all records above that
// after each batch (sync_support.c, sync_prepare_dlists), so a fixed one would take quadratic time.
type unsentModSeqs []modSeqRange

// modSeqRange describes a block of records that the copy lacks.
type modSeqRange struct {
	lastUID         uint32
	lowest, highest uint64
}

// Records calls a function for each message of a folder, in the order of their UIDs.
type Records func(each func(cyrusadmin.Record) error) error

// readUnsent reads the source's list of a folder whose copy has all changes up to since.
func readUnsent(list Records, since uint64) (blocks unsentModSeqs, err error) {
	count := 0
	err = list(func(r cyrusadmin.Record) error {
		if r.ModSeq <= since {
			return nil
		}
		if count%modSeqBlock == 0 {
			blocks = append(blocks, modSeqRange{lowest: r.ModSeq})
		}
		count++
		b := &blocks[len(blocks)-1]
		*b = modSeqRange{r.UID, min(b.lowest, r.ModSeq), max(b.highest, r.ModSeq)}
		return nil
	})
	return blocks, err
}

// after returns up to which modseq a copy is complete once it has the records up to uid, or 0 if that is unknown. About resent
// of its records are newer.
func (u unsentModSeqs) after(uid uint32) (complete uint64, resent int) {
	if len(u) == 0 {
		return 0, 0
	}

	complete = math.MaxUint64
	for i, b := range u {
		if b.lastUID > uid || i == len(u)-1 { // only the last command may make the copy look finished
			complete = min(complete, b.lowest-1)
		}
	}
	for _, b := range u {
		if b.lastUID <= uid && b.highest > complete {
			resent += modSeqBlock
		}
	}
	return complete, resent
}
