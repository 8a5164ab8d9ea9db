package mailrepo

import (
	"context"
	"crypto/sha1"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/objstore"
	"murder/test/kit/safety"
)

var day0 = time.Date(2027, 1, 1, 1, 0, 0, 0, time.UTC)

// mail has the messages of each user's inbox.
type mail map[string][]string

func (m mail) clone() mail {
	c := mail{}
	for user, messages := range m {
		c[user] = slices.Clone(messages)
	}
	return c
}

func guidOf(message string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(message))) }

func newMessage(id string, size int) string {
	body := make([]byte, size/2)
	rand.NewChaCha8([32]byte([]byte(guidOf(id)))).Read(body)
	return fmt.Sprintf("Subject: %s\r\n\r\n%x\r\n", id, body)
}

func dumpOf(user string, messages []string) string {
	var records []string
	for i, m := range messages {
		records = append(records, fmt.Sprintf(`%%(UID %d MODSEQ 2 LAST_UPDATED 1 FLAGS (\Seen) INTERNALDATE 1700000000 SIZE %d GUID %s)`, i+1, len(m), guidOf(m)))
	}
	return fmt.Sprintf("* MAILBOX %%(UNIQUEID %s MBOXNAME user.%[1]s UIDVALIDITY 1 RECORD (%s))\r\n", user, strings.Join(records, " "))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRepository(t *testing.T, s objstore.Store) *Repository {
	t.Helper()
	key, err := CreateKey(filepath.Join(t.TempDir(), "key"))
	must(t, err)
	must(t, Init(t.Context(), s, key, "cluster", "c1"))
	r, err := Open(t.Context(), s, key, t.TempDir())
	must(t, err)
	return r
}

// save is a run of all users. It returns how many messages it has fetched.
func save(ctx context.Context, r *Repository, m mail, at time.Time) (run *Run, fetched int, _ error) {
	previous, err := r.History(ctx, func(Entry) bool { return true })
	if err != nil {
		return nil, 0, err
	}
	health, err := r.Health(ctx)
	if err != nil {
		return nil, 0, err
	}
	isCorrupt := func(name string) bool {
		return slices.ContainsFunc(health.Faults, func(f Fault) bool { return f.Object == name })
	}

	run = &Run{Time: at, Finished: at}
	for _, user := range slices.Sorted(maps.Keys(m)) {
		e := Entry{ID: AccountID(user + "/1")}
		if i := slices.IndexFunc(previous, func(p Entry) bool { return p.ID == e.ID }); i >= 0 {
			e = previous[i]
		}
		u, err := r.Update(ctx, e, at, isCorrupt)
		if err != nil {
			return nil, 0, err
		}
		e, err = saveUser(ctx, u, user, m[user], &fetched)
		u.Close()
		if err != nil {
			return nil, 0, err
		}
		run.Accounts = append(run.Accounts, e)
	}
	return run, fetched, r.WriteRun(ctx, run, func(w io.Writer) error { _, err := io.WriteString(w, "map"); return err })
}

func saveUser(ctx context.Context, u *Update, user string, messages []string, fetched *int) (Entry, error) {
	f, err := u.List("stamp", func(w io.Writer) error { _, err := io.WriteString(w, dumpOf(user, messages)); return err })
	if err != nil {
		return Entry{}, err
	}

	err = u.Missing(f, func(batch []cyrusadmin.Record) error {
		for _, record := range batch {
			*fetched++
			if err := u.Add(ctx, record.GUID, strings.NewReader(messages[record.UID-1])); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return Entry{}, err
	}
	return u.Commit(ctx, Account{Root: mbox.Name("user." + user), Folders: []Folder{f}})
}

func mustSave(t *testing.T, r *Repository, m mail, at time.Time) (*Run, int) {
	t.Helper()
	run, fetched, err := save(t.Context(), r, m, at)
	must(t, err)
	return run, fetched
}

// wantMail checks that a run restores exactly some mail.
func wantMail(t *testing.T, r *Repository, at time.Time, want mail) {
	t.Helper()
	run, err := r.ReadRun(t.Context(), at)
	must(t, err)

	got := mail{}
	for _, e := range run.Accounts {
		x, err := r.OpenIndex(t.Context(), e)
		must(t, err)
		files := map[string]string{}
		must(t, x.Files(t.Context(), func(string) bool { return true }, func(guid string, file *io.SectionReader) error {
			text, err := io.ReadAll(file)
			files[guid] = string(text)
			return err
		}))

		var messages []string
		must(t, x.Messages(x.Folders[0], func(m Message) error {
			messages = append(messages, files[m.GUID])
			return nil
		}))
		got[strings.TrimPrefix(string(e.Name), "user.")] = messages
		x.Close()
	}

	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Fatalf("%s: the run of %v restores other mail than it has seen", safety.Violation, at)
	}
}

func objects(t *testing.T, s objstore.Store, prefix string) (names []string) {
	t.Helper()
	must(t, s.List(t.Context(), prefix, func(name string) error {
		names = append(names, name)
		return nil
	}))
	slices.Sort(names)
	return names
}
