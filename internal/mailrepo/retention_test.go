package mailrepo

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestKeptRuns(t *testing.T) {
	var times []time.Time
	for _, text := range []string{"10-30 01", "11-02 01", "11-29 01", "12-01 01", "12-20 01", "12-20 13", "12-21 01", "12-21 13", "12-22 01", "12-22 13"} {
		at, err := time.Parse("2006 01-02 15", "2026 "+text)
		must(t, err)
		times = append(times, at)
	}

	for _, c := range []struct {
		policy Policy
		now    time.Time
		want   string
	}{
		{Policy{KeepDays: 1}, day0, "12-22 01, 12-22 13"},
		{Policy{KeepDays: 3}, day0, "12-20 13, 12-21 01, 12-21 13, 12-22 01, 12-22 13"},
		{Policy{KeepDays: 3}, day0.AddDate(10, 0, 0), "12-20 13, 12-21 01, 12-21 13, 12-22 01, 12-22 13"},
		{Policy{KeepDays: 1, KeepMonths: 2}, day0, "11-29 01, 12-22 01, 12-22 13"},
		{Policy{KeepDays: 1}, times[6], "12-21 01, 12-21 13, 12-22 01, 12-22 13"},
	} {
		var got []string
		for _, at := range c.policy.kept(times, c.now) {
			got = append(got, at.Format("01-02 15"))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%+v at %v keeps %q, want %s", c.policy, c.now, got, c.want)
		}
	}
}

func TestSampleReachesEveryAccount(t *testing.T) {
	var accounts []Entry
	for i := range 101 {
		accounts = append(accounts, Entry{ID: fmt.Sprint(i), Index: "index"})
	}

	seen, last := map[string]bool{}, ""
	for range 34 {
		for _, e := range (Policy{VerifyPercent: 2}).sample(accounts, last) {
			seen[e.ID], last = true, e.ID
		}
	}
	if len(seen) != len(accounts) {
		t.Errorf("%d accounts were verified", len(seen))
	}
}

func TestNinetyDaysWithClockJumps(t *testing.T) {
	s, random, policy := newMemoryStore(), rand.New(rand.NewPCG(1, 1)), Policy{KeepDays: 7, KeepMonths: 2}
	r, m, seen := newRepository(t, s), mail{"ann": {newMessage("expires", largeMessage)}}, map[time.Time]mail{}

	var now time.Time
	for day := range 90 {
		now = day0.AddDate(map[int]int{40: 1, 41: 1, 50: -3}[day], 0, day)
		m["ann"] = append(m["ann"], newMessage(fmt.Sprint(day, "a"), 100), newMessage(fmt.Sprint(day, "b"), 100))
		gone := random.IntN(len(m["ann"])-1) + 1
		if day == 5 {
			gone = 0
		}
		m["ann"] = slices.Delete(m["ann"], gone, gone+1)

		run, _ := mustSave(t, r, m, now)
		seen[now] = m.clone()
		must(t, r.Maintain(t.Context(), run, policy, now))
	}
	must(t, r.Sweep(t.Context(), policy, now))

	times, err := r.Runs(t.Context())
	must(t, err)
	if len(times) != 7+1+2 { // the last week, the end of February, and those from the next year
		t.Errorf("kept: %v", times)
	}
	var needed []string
	for _, at := range times {
		wantMail(t, r, at, seen[at])
		run, err := r.ReadRun(t.Context(), at)
		must(t, err)
		account, err := r.readAccount(t.Context(), run.Accounts[0].Index)
		must(t, err)

		needed = append(needed, run.Accounts[0].Index)
		for _, o := range account.Objects {
			needed = append(needed, o.Name)
		}
		if len(account.Objects) > maxSmallPacks+1 {
			t.Errorf("the backup of %v needs %d packs", at, len(account.Objects))
		}
	}

	slices.Sort(needed)
	stored := slices.Concat(objects(t, s, accountsDir), objects(t, s, largeDir))
	if !slices.Equal(stored, slices.Compact(needed)) || slices.ContainsFunc(stored, isLarge) {
		t.Errorf("stored: %q\nneeded: %q", stored, needed)
	}
}

func TestSweepKeepsWhatAnUnreadableObjectMayName(t *testing.T) {
	for _, suffix := range []string{indexSuffix, runSuffix} {
		s := newMemoryStore()
		r := newRepository(t, s)
		mustSave(t, r, mail{"ann": twoUsers()["ann"]}, day0)
		before := objects(t, s, "")
		name := before[slices.IndexFunc(before, func(name string) bool { return strings.HasSuffix(name, suffix) })]
		s.objects[name][len(s.objects[name])-1] ^= 1

		if err := r.Sweep(t.Context(), Policy{KeepDays: 1}, day0); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", suffix, err)
		}
		if after := slices.DeleteFunc(objects(t, s, ""), func(n string) bool { return n == healthName }); !slices.Equal(before, after) {
			t.Errorf("%s: before %q, after %q", suffix, before, after)
		}
	}
}

func TestSweepFindsAbsentObjects(t *testing.T) {
	s := newMemoryStore()
	r := newRepository(t, s)
	mustSave(t, r, twoUsers(), day0)
	delete(s.objects, objects(t, s, largeDir)[0])

	must(t, r.Sweep(t.Context(), Policy{KeepDays: 1}, day0))
	if h, err := r.Health(t.Context()); err != nil || len(h.Faults) != 2 {
		t.Errorf("got %+v, %v", h, err)
	}
}

func TestWastefulPacks(t *testing.T) {
	pack := func(days int) Object {
		return Object{accountsDir + "a/" + formatTime(day0.AddDate(0, 0, -days)) + "-X.mail.tar.zst.age", 1000}
	}
	objects := []Object{pack(1), pack(1), pack(400), pack(400), pack(0), pack(1), {largeDir + "x", 1000}}
	if got := wasteful(objects, []int64{500, 501, 999, 1000, 1, 0, 1}, day0); !slices.Equal(got, []int{0, 2}) {
		t.Errorf("got %v", got)
	}
}
