package mailrepo

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"murder/internal/cyrusadmin"
)

func twoUsers() mail {
	list := newMessage("list", largeMessage)
	return mail{"ann": {newMessage("a1", 100), list}, "bob": {list, newMessage("b1", 100), newMessage("b1", 100)}}
}

func TestLargeMessageIsStoredOnce(t *testing.T) {
	s, m := newMemoryStore(), twoUsers()
	r := newRepository(t, s)
	mustSave(t, r, m, day0)

	wantMail(t, r, day0, m)
	if large := objects(t, s, largeDir); len(large) != 1 || strings.Contains(large[0], guidOf(m["bob"][0])) {
		t.Errorf("large objects: %q", large)
	}
	if _, fetched := mustSave(t, r, m, day0.Add(time.Hour)); fetched != 0 {
		t.Errorf("the second run fetched %d messages", fetched)
	}
}

func TestMessageWithWrongGUIDIsReported(t *testing.T) {
	r := newRepository(t, newMemoryStore())
	u, err := r.Update(t.Context(), Entry{ID: "ann"}, day0, func(string) bool { return false })
	must(t, err)
	defer u.Close()

	f, err := u.List("stamp", func(w io.Writer) error { _, err := fmt.Fprint(w, dumpOf("ann", []string{"one"})); return err })
	must(t, err)
	must(t, u.Missing(f, func(batch []cyrusadmin.Record) error {
		return u.Add(t.Context(), batch[0].GUID, strings.NewReader("another"))
	}))

	e, err := u.Commit(t.Context(), Account{Root: "user.ann", Folders: []Folder{f}})
	if err != nil || e.Messages != 0 || !slices.Equal(e.Unreadable, []string{"user.ann: the file of UID 1 is missing or corrupt"}) {
		t.Errorf("got %+v, %v", e, err)
	}
}

func TestStoreFailsAtEveryWrite(t *testing.T) {
	s, before := newMemoryStore(), twoUsers()
	r := newRepository(t, s)
	mustSave(t, r, mail{"gone": {newMessage("old", 100)}}, day0.AddDate(0, 0, -1))
	mustSave(t, r, before, day0)
	after := mail{"ann": {newMessage("a2", 100), before["ann"][1]}, "cat": {newMessage("c1", 100)}}
	intact, policy := maps.Clone(s.objects), Policy{KeepDays: 2, VerifyPercent: 100}

	for writes := 0; ; writes++ {
		s.objects, s.changesLeft = maps.Clone(intact), writes
		run, _, err := save(t.Context(), r, after, day0.AddDate(0, 0, 1))
		if err == nil {
			err = r.Maintain(t.Context(), run, policy, run.Time)
		}
		if err == nil {
			if writes < 10 {
				t.Fatalf("only %d writes", writes)
			}
			return
		} else if !errors.Is(err, errDown) {
			t.Fatal(err)
		}

		s.changesLeft = -1
		wantMail(t, r, day0, before)
		next := day0.AddDate(0, 0, 1).Add(time.Hour)
		if _, fetched := mustSave(t, r, after, next); writes >= 4 && fetched > 1 { // the fourth is the new user's index
			t.Errorf("after %d writes, the next run did not continue from the first backup of a user", writes)
		}
		must(t, r.Sweep(t.Context(), policy, next))
		wantMail(t, r, day0, before)
		wantMail(t, r, next, after)
	}
}

func TestNextRunRepairsWhatVerifyFinds(t *testing.T) {
	flip := func(s *memoryStore, name string) { s.objects[name][len(s.objects[name])-20] ^= 1 }
	remove := func(s *memoryStore, name string) { delete(s.objects, name) }
	users := map[string][]string{"ann-1/.*mail": {"user.ann"}, "bob-1/.*index": {"user.bob"}, "large/": {"user.ann", "user.bob"}}

	for pattern, want := range users {
		for _, damage := range []func(*memoryStore, string){flip, remove} {
			s, m := newMemoryStore(), twoUsers()
			r := newRepository(t, s)
			run, _ := mustSave(t, r, m, day0)
			names := objects(t, s, "")
			damage(s, names[slices.IndexFunc(names, regexp.MustCompile(pattern).MatchString)])

			faults, err := r.Verify(t.Context(), run.Accounts, nil)
			must(t, err)
			var got []string
			for _, f := range faults {
				got = append(got, string(f.Name))
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %+v, want faults of %q", pattern, faults, want)
			}

			must(t, r.Report(t.Context(), faults))
			mustSave(t, r, m, day0.Add(time.Hour))
			wantMail(t, r, day0.Add(time.Hour), m)
		}
	}
}

func TestInterruptedDownloadIsNoCorruption(t *testing.T) {
	s := newMemoryStore()
	r := newRepository(t, s)
	run, _ := mustSave(t, r, twoUsers(), day0)

	s.cutReads = true
	if faults, err := r.Verify(t.Context(), run.Accounts, nil); len(faults) > 0 || !errors.Is(err, errDown) {
		t.Errorf("got %+v, %v", faults, err)
	}
}

func TestEraseKeepsOtherRecipientsMail(t *testing.T) {
	s, m := newMemoryStore(), twoUsers()
	m["ann"] = append(m["ann"], newMessage("private", largeMessage))
	r := newRepository(t, s)
	run, _ := mustSave(t, r, m, day0)

	must(t, r.Erase(t.Context(), run.Accounts[0].ID))
	must(t, r.Sweep(t.Context(), Policy{KeepDays: 30}, day0))

	wantMail(t, r, day0, mail{"bob": m["bob"]})
	if left, large := objects(t, s, accountsDir+"ann"), objects(t, s, largeDir); len(left) > 0 || len(large) != 1 {
		t.Errorf("left: %q and %q", left, large)
	}
}

func TestInitAndOpenRefuse(t *testing.T) {
	s := newMemoryStore()
	other, err := CreateKey(filepath.Join(t.TempDir(), "key"))
	must(t, err)
	if _, err := Open(t.Context(), s, other, ""); !errors.Is(err, ErrNoRepository) {
		t.Errorf("an empty store: %v", err)
	}

	r := newRepository(t, s)
	if _, err := Open(t.Context(), s, other, ""); !errors.Is(err, ErrWrongKey) {
		t.Errorf("another key: %v", err)
	}
	if err := Init(t.Context(), s, other, "cluster", "c2"); !errors.Is(err, ErrExists) {
		t.Errorf("a second Init: %v", err)
	}

	mustSave(t, r, twoUsers(), day0)
	successor, err := Open(t.Context(), s, r.key, "")
	must(t, err)
	must(t, successor.TakeOver(t.Context(), "cluster", "c2"))
	if _, _, err := save(t.Context(), r, twoUsers(), day0.Add(time.Hour)); err == nil {
		t.Error("the former writer has stored a run")
	}

	delete(s.objects, headerName)
	if err := Init(t.Context(), s, other, "cluster", "c1"); err == nil {
		t.Error("Init has accepted a store with another key's backups")
	}
}

func TestKeyFileAsUsersSaveIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	key, err := CreateKey(path)
	must(t, err)
	if _, err := CreateKey(path); !errors.Is(err, os.ErrExist) {
		t.Fatalf("a second CreateKey: %v", err)
	}

	secret := key.identity.String()
	for text, valid := range map[string]bool{
		secret: true, "\ufeff# copy\r\n\r\n  " + secret + " \r\n": true, strings.ToLower(secret): true,
		"": false, secret[:len(secret)-1]: false, secret + "\n" + secret: false,
	} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		got, err := ReadKey(path)
		if valid != (err == nil) || valid && got.id() != key.id() || !valid && strings.Contains(err.Error(), secret[16:26]) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestAccountIDIsOneSafeName(t *testing.T) {
	for _, identity := range []string{"../../x/1", "/1", "A/1", "a b/1", strings.Repeat("a", 300), "", "a\n"} {
		if id := AccountID(identity); !validID.MatchString(id + "-2") {
			t.Errorf("%q has the ID %q", identity, id)
		}
	}
}

func TestRowRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := row{rapid.Uint32().Draw(t, "uid"), rapid.Uint64().Draw(t, "modseq"), rapid.Int64().Draw(t, "date"), rapid.Int64().Draw(t, "size"),
			guidOf(""), noObject, rapid.StringMatching(`[ -~]*`).Draw(t, "flags")}
		var text strings.Builder
		if err := want.write(&text); err != nil {
			t.Fatal(err)
		}
		line := strings.TrimSuffix(text.String(), "\n")
		if got, err := parseRow(line); got != want || err != nil {
			t.Fatalf("got %+v, %v", got, err)
		}

		cut := rapid.IntRange(0, strings.LastIndexByte(line, '\t')).Draw(t, "cut")
		if _, err := parseRow(line[:cut]); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("%q: %v", line[:cut], err)
		}
	})
}
