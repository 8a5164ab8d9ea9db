package recent

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestSpamPushesOutOnlyRefusals(t *testing.T) {
	var l Log
	start := time.Now()
	want := Delivery{At: start, Code: 250, User: "jane", Text: "Ok", From: "a", To: "b", MessageID: "c", QueueIDs: "d", Session: "e", Backend: "f"}
	l.AddDelivery("jane", want)
	for n := range keptRefusals + 5 {
		l.AddRefusal("", Delivery{At: start.Add(time.Duration(n)), To: strconv.Itoa(n), From: strings.Repeat("x", n%1000)})
	}

	all := l.Search(2*keptRefusals, func(d *Delivery) bool { return len(d.From) <= MaxField })
	if len(all) != keptRefusals+1 || all[keptRefusals] != want || all[keptRefusals-1].To != "5" {
		t.Errorf("%d records, the oldest: %+v", len(all), all[len(all)-2:])
	}
	if deliveries, refusals := l.Horizon(); !deliveries.IsZero() || !refusals.Equal(start.Add(5)) {
		t.Errorf("complete since %v and %v", deliveries, refusals)
	}
}

func TestSearchEndsWhenItIsOvertaken(t *testing.T) {
	var l Log
	for range keptRefusals {
		l.AddRefusal("", Delivery{To: "old"})
	}

	found := l.Search(2*keptRefusals, func(d *Delivery) bool {
		l.AddRefusal("", Delivery{To: "new"})
		return true
	})
	if len(found) != keptRefusals/2 || found[len(found)-1].To != "old" {
		t.Errorf("%d records, the last: %+v", len(found), found[len(found)-1])
	}
}

func TestFailLoginCorrectsOneRecord(t *testing.T) {
	var l Log
	for _, session := range []string{"1", "2"} {
		l.AddLogin("jane", Login{At: time.Now(), Protocol: "sieve", Session: session})
	}
	l.FailLogin("imap", "2", "another protocol")
	l.FailLogin("sieve", "1", "down")
	l.FailLogin("sieve", "1", "again")

	got := l.Logins("jane")
	for _, login := range got {
		if want := map[string]string{"1": "down"}[login.Session]; login.Failure != want {
			t.Errorf("got %+v", login)
		}
	}
	if len(got) != 2 {
		t.Errorf("got %+v", got)
	}
}
