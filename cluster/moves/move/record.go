package move

import (
	"encoding/json"
	"strconv"
	"strings"

	"murder/fsm"
	"murder/internal/cyrussync"
)

// What a move stores in its job item, as JSON. Each text is limited to fsm.MaxJobText, hence the short keys.

// params is ItemSpec.Params.
type params struct {
	Name          string `json:"n"` // for operators
	Partition     string `json:"p,omitempty"`
	FromPartition string `json:"f,omitempty"` // for an undo
}

// progress is ItemReport.Data: what the next worker must know. Times are Unix milliseconds.
type progress struct {
	Since int64 `json:"t,omitempty"` // when the step began
	// An operator's retry can override some options.
	Partition      string `json:"p,omitempty"`
	Discard        bool   `json:"d,omitempty"`
	Force          bool   `json:"f,omitempty"`
	ByDay          bool   `json:"b,omitempty"`
	SyncLogCleared bool   `json:"lc,omitempty"`
	Abort          bool   `json:"a,omitempty"` // an operator has aborted this one move

	Probing   bool `json:"pr,omitempty"` // the probe user may exist
	OurCopy   bool `json:"c,omitempty"`  // whatever the target has of the user comes from this move
	Written   bool `json:"wr,omitempty"` // something else has written to the copy
	Restoring bool `json:"r,omitempty"`  // folders are being copied back to the source
	Checked   bool `json:"k,omitempty"`  // the target has passed its check
	Noted     bool `json:"n,omitempty"`  // the result of NoteLeftovers
	// Via is the checksum of the backend that the copy is from, if that is a successor of the submitted source.
	Via      uint32 `json:"v,omitempty"`
	CopiedAt uint64 `json:"i,omitempty"`  // the log index at which the last attempt took over the copy
	Switched int64  `json:"sw,omitempty"` // when the last switch began
	// Unanswered is when an XFER was sent whose end no worker has seen.
	Unanswered int64 `json:"x,omitempty"`
	DownSince  int64 `json:"o,omitempty"` // since when a backend has been unreachable
	HeldAt     int64 `json:"h,omitempty"`
	HeldFor    int64 `json:"hf,omitempty"` // milliseconds, of all attempts

	Source      cyrussync.Summary `json:"s,omitzero"`   // what the source had at the hold
	Differences string            `json:"df,omitempty"` // why the move is suspect
	Needs       retryFlags        `json:"rf,omitempty"` // what the last error asks for
	Caveats     caveats           `json:"cv,omitempty"`
	// Drops counts the connections that have ended at the folder whose name has the checksum DroppedAt.
	Drops     uint8  `json:"dn,omitempty"`
	DroppedAt uint32 `json:"da,omitempty"`
	CleanupAt int64  `json:"w,omitempty"`
}

func encode[T params | progress | Options](v T) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false) // "&" is common in mailbox names
	_ = e.Encode(v)        // strings and numbers only
	return strings.TrimSpace(b.String())
}

func decode[T params | progress | Options](text string) (v T) {
	_ = json.Unmarshal([]byte(text), &v) // the text is empty, or from encode
	return v
}

// parseID reads the number of a move, such as 17.3.
func parseID(text string) (fsm.ItemID, bool) {
	plan, move, _ := strings.Cut(text, ".")
	job, err := strconv.ParseUint(plan, 10, 32)
	n, err2 := strconv.ParseUint(move, 10, 32)
	return fsm.ItemID{Job: uint32(job), N: uint32(n - 1)}, err == nil && err2 == nil && n > 0
}
