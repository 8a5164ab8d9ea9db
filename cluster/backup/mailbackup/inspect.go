package mailbackup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// maxListed keeps a listing within one response between nodes.
const maxListed = 2000

// Backup is one run, or one account in a run.
type Backup struct {
	Node     string    `json:"node,omitempty"`
	Run      time.Time `json:"run"`
	Messages int       `json:"messages"`
	Bytes    int64     `json:"bytes"`
	Accounts int       `json:"accounts,omitempty"` // of a run: those that have a backup
	Name     string    `json:"name,omitempty"`     // of an account, like the next three
	ID       string    `json:"id,omitempty"`
	Backend  string    `json:"backend,omitempty"`
	Saved    time.Time `json:"saved,omitzero"`
	Problem  string    `json:"problem,omitempty"`
}

// List returns a repository's runs or, with a name, that account's backups. The newest come first.
func List(ctx context.Context, repo *mailrepo.Repository, ns mbox.Namespace, name string) ([]Backup, error) {
	list := []Backup{}
	if name != "" {
		spellings := names.Spellings(ns, name, true)
		entries, err := repo.History(ctx, func(e mailrepo.Entry) bool { return slices.Contains(spellings, e.Name) })
		for _, e := range entries[:min(len(entries), maxListed)] {
			list = append(list, Backup{Run: e.Run, Messages: e.Messages, Bytes: e.Bytes, Name: string(e.Name), ID: e.ID,
				Backend: string(e.Backend), Saved: e.Saved, Problem: problemOf(e)})
		}
		return list, err
	}

	times, err := repo.Runs(ctx)
	for _, t := range slices.Backward(times[max(0, len(times)-maxListed):]) {
		if run, err := repo.ReadRun(ctx, t); err != nil {
			list = append(list, Backup{Run: t, Problem: brief(err.Error())})
		} else {
			list = append(list, totals(run))
		}
	}
	return list, cmp.Or(err, ctx.Err())
}

func totals(run *mailrepo.Run) Backup {
	b, incomplete := Backup{Run: run.Time}, 0
	for _, e := range run.Accounts {
		b.Messages, b.Bytes = b.Messages+e.Messages, b.Bytes+e.Bytes
		if e.Index != "" {
			b.Accounts++
		}
		if problemOf(e) != "" {
			incomplete++
		}
	}

	if run.Finished.IsZero() {
		b.Problem = "unfinished"
	} else if incomplete > 0 {
		b.Problem = "unreadable mail in " + admin.Count(incomplete, "account")
	}
	return b
}

// problemOf says what a run could not read of an account, or returns "".
func problemOf(e mailrepo.Entry) string {
	if e.Failure != "" || len(e.Unreadable) == 0 {
		return brief(e.Failure)
	}
	return brief("cannot read " + admin.Few(e.Unreadable))
}

// brief limits a text that can quote a backend.
func brief(text string) string { return strings.ToValidUTF8(text[:min(len(text), 400)], "") }

// Verify reads backups back, and writes nothing. It reports its progress and all problems through update, and returns the
// faults that a run can repair.
func Verify(ctx context.Context, repo *mailrepo.Repository, ns mbox.Namespace, req Request, update func(func(*Task))) ([]mailrepo.Fault, error) {
	times, err := repo.Runs(ctx)
	if err != nil {
		return nil, err
	}
	if !req.All && req.Name == "" {
		times = times[max(0, len(times)-1):]
	}

	var entries []mailrepo.Entry
	spellings, seen := names.Spellings(ns, req.Name, true), map[string]bool{"": true}
	for _, t := range slices.Backward(times) {
		accounts, err := readBack(ctx, repo, t, req.Name == "")
		if errors.Is(err, mailrepo.ErrCorrupt) {
			update(func(t *Task) { t.addProblem("", brief(err.Error())) })
		} else if err != nil {
			return nil, err
		}
		for _, e := range accounts {
			if !seen[e.Index] && (req.Name == "" || slices.Contains(spellings, e.Name)) {
				entries, seen[e.Index] = append(entries, e), true
			}
		}
	}

	update(func(t *Task) { t.Step, t.Accounts = "verifying", len(entries) })
	faults, err := repo.Verify(ctx, entries, func(done int) { update(func(t *Task) { t.Done = done }) })
	update(func(t *Task) {
		for _, f := range faults {
			t.addProblem(f.Name, brief(f.Object+": "+f.Reason))
		}
	})
	return faults, err
}

// readBack returns a run's accounts, also if its backup of the map is corrupt.
func readBack(ctx context.Context, repo *mailrepo.Repository, t time.Time, withMap bool) ([]mailrepo.Entry, error) {
	run, err := repo.ReadRun(ctx, t)
	if err != nil {
		return nil, err
	}
	if !withMap {
		return run.Accounts, nil
	}

	saved, err := repo.OpenMap(ctx, t)
	if err == nil {
		defer saved.Close()
		_, err = io.Copy(io.Discard, saved) // decryption authenticates it
	}
	return run.Accounts, err
}
