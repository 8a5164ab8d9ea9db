package recent

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestRingReturnsTheLatestOfOneUser(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{1, 7, 500} {
		var r ring[int]
		var users []string
		for n := range 3 * size {
			user := strconv.Itoa(random.IntN(3))
			users = append(users, user)
			r.add(user, n, size)
			var want []int
			for i := n; i > n-size && i >= 0 && len(want) < Limit; i-- {
				if users[i] == "0" {
					want = append(want, i)
				}
			}
			if got := r.of("0"); !slices.Equal(got, want) || len(r.values) > size {
				t.Fatalf("size %d, after %d: got %v, want %v; %d are kept", size, n, got, want, len(r.values))
			}
		}
	}
}

func TestFailuresOutlastSuccessesButExpire(t *testing.T) {
	var l Log
	l.AddLogin("jane", Login{At: time.Now().Add(-MaxAge - time.Minute), Failure: "old"})
	l.AddLogin("jane", Login{At: time.Now(), Failure: "wrong password"})
	for range keptLogins + 1 {
		l.AddLogin("ben", Login{At: time.Now()})
	}
	if got := l.Logins("jane"); len(got) != 1 || got[0].Failure != "wrong password" {
		t.Errorf("got %v", got)
	}
}

func TestRecordingAllocatesNothing(t *testing.T) {
	var l Log
	add := func() { l.AddDelivery("jane", Delivery{Code: 250, Text: "2.1.5 Ok"}) }
	for range keptDeliveries {
		add()
	}
	if n := testing.AllocsPerRun(100, add); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// What does recording add to a delivery?
func BenchmarkAddDelivery(b *testing.B) {
	var l Log
	for b.Loop() {
		l.AddDelivery("anna.adler@example.org", Delivery{At: time.Now(), Code: 250, Text: "2.1.5 Ok"})
	}
}
