package unexpunge

import (
	"cmp"
	"time"

	"murder/internal/cyrusadmin"
)

const (
	// mbsync moves a message by uploading it again with this header, which replaces an earlier one. That changes the GUID.
	trackingHeader = uint32(len("X-TUID: 123456789012\r\n"))
	// uploadLead is how long before the deletion such an upload is expected at most.
	uploadLead = time.Hour
)

// arrivals has the Unix time at which the user last got a message of a size, among those that they still have.
type arrivals map[uint32]int64

// watch adds the sizes that a deleted message has after an upload.
func (a arrivals) watch(r cyrusadmin.Record) { a[r.Size], a[r.Size+trackingHeader] = 0, 0 }

func (a arrivals) observe(r cyrusadmin.Record) {
	if last, watched := a[r.Size]; watched && !isDeleted(r) {
		a[r.Size] = max(last, cmp.Or(int64(r.Saved()), r.Updated().Unix()))
	}
}

// PossibleDuplicates counts the messages to restore that a client may have uploaded again. They are not skipped, because an
// index record cannot prove that.
func (p *Plan) PossibleDuplicates() (n int) {
	for _, f := range p.folders {
		for _, m := range f.messages {
			arrived := max(p.arrivals[m.record.Size], p.arrivals[m.record.Size+trackingHeader])
			if arrived >= m.last.at.Add(-uploadLead).Unix() {
				n++
			}
		}
	}
	return n
}
