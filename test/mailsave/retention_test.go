//go:build cyrus

package mailsave

import (
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/mailexport"
	"murder/internal/mailrepo"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// Cyrus purges at once here, because its own clock does not follow the backups'.
func TestNinetyDaysOfRetention(t *testing.T) {
	t.Parallel()
	s, policy := newSite(t, "expunge_mode: immediate"), mailrepo.Policy{KeepDays: 7, KeepMonths: 2, VerifyPercent: 100}
	c, random := s.user("u1", 0), rand.New(rand.NewPCG(1, 1))
	inbox := []string{mailuser.Message("large", 2<<20)}
	s.must(c.Append("INBOX", inbox[0]))

	var now time.Time
	seen, job := map[time.Time][]string{}, s.job()
	job.Now = func() time.Time { return now }
	for day := range 90 {
		now = time.Date(2030+map[int]int{40: 1, 41: 1, 50: -3}[day], time.January, 1+day, 2, 0, 0, 0, time.UTC) // the clock jumps
		for _, id := range []string{"a", "b"} {
			inbox = append(inbox, mailuser.Message(fmt.Sprint(id, day), 500))
			s.must(c.Append("INBOX", inbox[len(inbox)-1]))
		}
		gone := 1 + random.IntN(len(inbox)-1)
		if day == 5 {
			gone = 0
		}
		s.ok(c, "SELECT INBOX", fmt.Sprintf(`STORE %d +FLAGS \Deleted`, gone+1), "CLOSE")
		inbox = slices.Delete(inbox, gone, gone+1)

		run, _, err := job.Run(t.Context())
		s.must(err)
		if day == 0 && len(s.stored("large")) != 1 {
			t.Fatal("the large message has no object of its own")
		}
		seen[now] = slices.Sorted(slices.Values(inbox))
		s.must(s.repo.Maintain(t.Context(), run, policy, now))
	}
	s.must(s.repo.Sweep(t.Context(), policy, now))

	times, err := s.repo.Runs(t.Context())
	s.must(err)
	if len(times) != 7+1+2 { // the last week, the end of February, and those from the next year
		t.Errorf("kept: %v", times)
	}
	var needed []string
	for _, at := range times {
		run, err := s.repo.ReadRun(t.Context(), at)
		s.must(err)
		if got := s.exported(run.Accounts); !slices.Equal(got, seen[at]) {
			t.Errorf("%sthe backup of %v has %d messages, which are not the %d of that day", safety.Violation, at, len(got), len(seen[at]))
		}

		needed = append(needed, run.Accounts[0].Index)
		for _, o := range s.account(run.Accounts[0]).Objects {
			needed = append(needed, o.Name)
		}
	}

	slices.Sort(needed)
	if stored := s.stored("accounts"); !slices.Equal(stored, slices.Compact(needed)) || len(s.stored("large")) > 0 {
		t.Errorf("stored: %q %q\nneeded: %q", stored, s.stored("large"), needed)
	}
}

// stored returns the repository's objects below a directory, sorted.
func (s *site) stored(dir string) (names []string) {
	s.must(fs.WalkDir(os.DirFS(s.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && strings.HasPrefix(name, dir+"/") {
			names = append(names, name)
		}
		return err
	}))
	slices.Sort(names)
	return names
}

// exported returns the texts of u1's messages in a backup, sorted.
func (s *site) exported(accounts []mailrepo.Entry) (texts []string) {
	source := mailexport.Saved{Repository: s.repo, Root: "user.u1", Entries: accounts}
	s.must(source.Export(s.t.Context(), func(it mailexport.Item, body io.Reader) error {
		if it.Kind != mailexport.Message {
			return nil
		}
		text, err := io.ReadAll(body)
		texts = append(texts, string(text))
		return err
	}))
	slices.Sort(texts)
	return texts
}
