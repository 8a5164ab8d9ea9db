package diff

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// The table of all rules is in test/kit/paircases. Each caller runs it.

var jane = []mbox.Name{"user.jane"}

// comparing returns a comparison that gets the next of the readings each time.
func comparing(readings ...Copies) Comparison {
	read := func(context.Context, []mbox.Name) (backend, replica Positions, _ error) {
		next := readings[0]
		readings = readings[1:]
		return Positions{jane[0]: next.Backend}, Positions{jane[0]: next.Replica}, nil
	}
	return Comparison{Test: HasChanges, Read: read, Wait: func(context.Context) error { return nil }}
}

func TestRecheckNeedsOnlyWhatWasFirstRead(t *testing.T) {
	at := func(uid uint32) Position { return position("a", uid, uint64(uid), 1) }
	c := comparing(Copies{Backend: at(5)}, Copies{Backend: at(6)}, Copies{Backend: at(7), Replica: at(4)}, Copies{Backend: at(8), Replica: at(5)})

	found, err := c.Run(t.Context(), jane)
	for _, replica := range []Position{{}, at(4)} {
		if got := found[jane[0]]; err != nil || got.Want != at(5) || got.Replica != replica {
			t.Fatalf("%+v, %v", found, err)
		}
		found, err = c.Recheck(t.Context(), jane, found)
	}
	if err != nil || len(found) > 0 {
		t.Errorf("after the first changes have arrived: %+v, %v", found, err)
	}
}

func TestOnlyEarlierMailCountsAsLacking(t *testing.T) {
	at := func(id string, uid uint32) Position { return position(id, uid, 0, 0) }
	backend, replica := Positions{"busy": at("1", 5), "late": at("2", 5), "deleted": at("3", 5), "replaced": at("4", 5),
		"namesake": at("5", 5), "absent": at("6", 1), "empty": at("7", 0)}, Positions{}
	c := Comparison{Test: HasMail}
	c.Read = func(context.Context, []mbox.Name) (_, _ Positions, _ error) { return backend, replica, nil }
	c.Wait = func(context.Context) error {
		backend = Positions{"busy": at("1", 9), "late": at("2", 5), "replaced": at("8", 1), "namesake": at("5", 5),
			"absent": at("6", 1), "empty": at("7", 0)}
		replica = Positions{"busy": at("1", 5), "late": at("2", 4), "namesake": at("0", 9)}
		return nil
	}

	found, err := c.Run(t.Context(), slices.Collect(maps.Keys(backend)))
	if got, want := found.Names(), []mbox.Name{"absent", "late", "namesake"}; !slices.Equal(got, want) || err != nil {
		t.Errorf(safety.Violation+"got %v, %v; want %v", got, err, want)
	}
}

func TestFailedWaitProvesNothing(t *testing.T) {
	c := comparing(Copies{Backend: position("a", 5, 9, 1)})
	c.Wait = func(context.Context) error { return context.DeadlineExceeded }

	if _, err := c.Run(t.Context(), jane); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}
