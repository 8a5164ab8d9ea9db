package unexpunge

import (
	"crypto/sha256"
	"fmt"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Plan is the result of Find.
type Plan struct {
	// Present counts the messages that were only moved or are back already, by a folder that has them.
	Present map[mbox.Name]int
	// Flagged counts the messages that are still in the folder to which they would return, with the flag \Deleted.
	Flagged map[mbox.Name]int
	// Purged counts the messages that have no intact file.
	Purged int
	// Later counts the messages that left a folder in the period, and their last one after it.
	Later int
	// Expiring are the folders in and below which cyr_expire may delete restored messages again.
	Expiring []mbox.Name

	names    []mbox.Name
	c        *cyrusadmin.Client
	folders  []*folder
	arrivals arrivals
	messages map[string]*message // by GUID
	modSeq   uint64              // the highest of all folders, because JMAP clients keep one for the whole account
}

// Total describes the messages that return to one folder.
type Total struct {
	Name         mbox.Name `json:"name"`
	Messages     int       `json:"messages"`
	Bytes        uint64    `json:"bytes"`
	FirstDeleted time.Time `json:"first_deleted"`
	LastDeleted  time.Time `json:"last_deleted"`
}

func (t *Total) add(messages []*message) {
	for _, m := range messages {
		if t.Messages == 0 || m.last.at.Before(t.FirstDeleted) {
			t.FirstDeleted = m.last.at
		}
		if m.last.at.After(t.LastDeleted) {
			t.LastDeleted = m.last.at
		}
		t.Messages++
		t.Bytes += uint64(m.record.Size)
	}
}

// Totals returns what Apply would restore.
func (p *Plan) Totals() []Total {
	totals := []Total{}
	for _, f := range p.folders {
		t := Total{Name: f.Name}
		if t.add(f.messages); t.Messages > 0 {
			totals = append(totals, t)
		}
	}
	return totals
}

// Fingerprint identifies the messages and their folders. It uses no GUID, with which a guess at a message could be verified.
func (p *Plan) Fingerprint() string {
	digest := sha256.New()
	for _, f := range p.folders {
		for _, m := range f.messages {
			fmt.Fprintf(digest, "%q %d\n", f.Identity(), m.record.UID)
		}
	}
	return fmt.Sprintf("%x", digest.Sum(nil))
}
