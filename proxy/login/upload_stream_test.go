package login

import (
	"context"
	"testing"

	"murder/internal/mbox"
	"murder/internal/recent"
)

// oneCopy is a pair that acknowledges everything, without its replica if true.
type oneCopy bool

func (oneCopy) Synchronous(mbox.Server) bool { return true }
func (oneCopy) Admit(mbox.Server) error      { return nil }

func (o oneCopy) Confirm(context.Context, mbox.Server, []mbox.Stored) (bool, error) {
	return bool(o), nil
}

func TestStreamIsTracedOnceForEachOutage(t *testing.T) {
	var log recent.Log
	stream := Upload{Server: "be1", Protocol: "http", Traced: new(bool)}
	for _, pair := range []oneCopy{false, true, true, true, false, true, true} {
		if err := (Uploads{pair, &log}).Confirm(t.Context(), stream); err != nil {
			t.Fatal(err)
		}
	}

	records := 0
	log.Search(1, func(*recent.Delivery) bool { records++; return false })
	if records != 2 {
		t.Errorf("got %d records, want 2", records)
	}
}
