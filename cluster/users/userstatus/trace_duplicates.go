package userstatus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/recent"
)

// duplicateWindow is how long Cyrus can know a delivery with the usual daily "cyr_expire -E 3".
const duplicateWindow = 4 * 24 * time.Hour

// arrival is a delivery as Cyrus's duplicate suppression sees it.
//
// Cyrus: deliver_mailbox (lmtpd.c) reports success, and stores nothing, if the folder has already received that Message-ID with
// that Date. A message without a Date gets the current time (lmtpengine.c, savemsg). Frontends do not learn the folder.
type arrival struct {
	At        time.Time `json:"at"`
	Backend   string    `json:"backend"`
	Recipient string    `json:"recipient"`
	MessageID string    `json:"message_id"`
	DateHash  uint32    `json:"date_hash"`
}

func (a arrival) repeats(first arrival) bool {
	age := a.At.Round(0).Sub(first.At)
	first.At = a.At
	return a == first && 0 < age && age <= duplicateWindow
}

// arrivalOf reports false for a delivery that cannot have been dropped.
func arrivalOf(d admin.Delivery) (arrival, bool) {
	return arrival{d.At, d.Backend, cmp.Or(d.User, d.To), d.MessageID, d.DateHash},
		d.Result == delivered && d.MessageID != "" && d.DateHash != 0
}

// markDuplicates needs its own survey: the first delivery can be on another frontend, and need not match the query.
func (s *Service) markDuplicates(ctx context.Context, deliveries []admin.Delivery) {
	var arrivals []arrival
	for _, d := range deliveries {
		if a, ok := arrivalOf(d); ok {
			arrivals = append(arrivals, a)
		}
	}
	if len(arrivals) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	survey := service.Survey(ctx, s.host, callEarlier, arrivals) // the trace is useful without it
	markRepeats(deliveries, append(arrivals, survey.Items...))
}

func markRepeats(deliveries []admin.Delivery, known []arrival) {
	slices.SortFunc(known, func(a, b arrival) int { return a.At.Compare(b.At) })
	for i, d := range deliveries {
		a, ok := arrivalOf(d)
		if first := slices.IndexFunc(known, a.repeats); ok && first >= 0 {
			deliveries[i].DuplicateOf = known[first].At
		}
	}
}

// searchEarlier returns, for each arrival, the oldest one in this node's records that it repeats.
func (s *Service) searchEarlier(ctx context.Context, _ identity.Member, arrivals []arrival) ([]arrival, error) {
	if len(arrivals) == 0 || len(arrivals) > maxTraced {
		return nil, badTrace("give 1 to %d deliveries", maxTraced)
	}

	slices.SortFunc(arrivals, func(a, b arrival) int { return a.At.Compare(b.At) })
	period := recent.Period{Since: arrivals[0].At.Add(-duplicateWindow), Until: arrivals[len(arrivals)-1].At}
	byID := make(map[string][]int)
	for i, a := range arrivals {
		byID[a.MessageID] = append(byID[a.MessageID], i)
	}

	wanted := func(x *recent.Index) bool {
		return slices.ContainsFunc(arrivals, func(a arrival) bool { return x.Has(a.MessageID) })
	}

	ctx, cancel := context.WithTimeout(ctx, briefScan)
	defer cancel()
	firsts := make([]arrival, len(arrivals))
	s.Recent.Scan(ctx, recent.Deliveries, recent.Query{Period: period, Wanted: wanted}, func(d *recent.Delivery) bool {
		for _, i := range byID[d.MessageID] {
			recorded := arrival{d.At, d.Backend, cmp.Or(d.User, d.To), d.MessageID, d.DateHash}
			if resultOf(d.Code) == delivered && arrivals[i].repeats(recorded) {
				firsts[i] = arrivals[i] // its texts are equal, and hold no file in memory
				firsts[i].At = d.At
			}
		}
		return true
	})
	return slices.DeleteFunc(firsts, func(a arrival) bool { return a.At.IsZero() }), nil
}

// droppedDuplicate explains why a user has fewer copies of a message than deliveries, or returns "".
func droppedDuplicate(deliveries []admin.Delivery, copies int) string {
	accepted := slices.DeleteFunc(slices.Clone(deliveries), func(d admin.Delivery) bool { return d.Result != delivered })
	i := slices.IndexFunc(accepted, func(d admin.Delivery) bool { return !d.DuplicateOf.IsZero() })
	if i < 0 || copies >= len(accepted) {
		return ""
	}

	which := timeText(accepted[i].At)
	if id := accepted[i].QueueID; id != "" {
		which += " (queue ID " + id + ")"
	}
	return fmt.Sprintf(" Cyrus has probably dropped the delivery of %s as a duplicate: that of %s had the same Message-ID and Date."+
		" It does so unless duplicatesuppression is off. If the user needs it, ask the sender to send it as a new message.",
		which, timeText(accepted[i].DuplicateOf))
}
