package mailbackup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/mailrepo"
	"murder/internal/mailsave"
	"murder/internal/mbox"
)

const (
	maxOpenTasks = 8
	maxTasks     = 64 // with the finished ones, whose clients may still ask for the result
	maxProblems  = 1000
	// taskWait is how long a request for a task waits for its end.
	taskWait = 500 * time.Millisecond
)

// Request limits a run or a verification.
type Request struct {
	Name    string `json:"name,omitempty"`    // a user or shared mailbox
	Backend string `json:"backend,omitempty"` // only for a run
	All     bool   `json:"all,omitempty"`     // verify every kept run, and not only the newest
}

// Task is a run or a verification on one backup node. It does not depend on its client.
type Task struct {
	Node     string `json:"node,omitempty"`
	ID       string `json:"id,omitempty"`
	Step     string `json:"step"` // waiting, saving, verifying, maintaining
	Finished bool   `json:"finished"`
	Error    string `json:"error,omitempty"`

	Accounts int   `json:"accounts"` // in a verification, each of an account's backups counts
	Done     int   `json:"done"`
	Listed   int   `json:"listed"`  // folders that had changed
	Fetched  int   `json:"fetched"` // messages
	Bytes    int64 `json:"bytes"`

	Problems     []Problem `json:"problems,omitempty"`
	ProblemCount int       `json:"problem_count"` // also those that Problems omits

	full bool // a run of all accounts
	done chan struct{}
}

// Problem is mail that a run could not read, or a corrupt backup.
type Problem struct {
	Name   string `json:"name"`
	Detail string `json:"detail"`
}

func (t *Task) addProblem(name mbox.Name, detail string) {
	if t.ProblemCount++; t.ProblemCount <= maxProblems {
		t.Problems = append(t.Problems, Problem{string(name), detail})
	}
}

// Progress is for people.
func (t Task) Progress() string {
	switch t.Step {
	case "waiting":
		return "waiting for the repository"
	case "maintaining":
		return "verifying a sample, and deleting expired backups"
	}
	return fmt.Sprintf("%s, %s of %s done", t.Step, admin.Number(t.Done), admin.Number(t.Accounts))
}

// start runs work in the background.
func (s *Service) start(full bool, work func(ctx context.Context, update func(func(*Task))) error) (Task, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	finished := func(t *Task) bool { return t.Finished }
	if open := slices.DeleteFunc(slices.Clone(s.tasks), finished); len(open) >= maxOpenTasks {
		return Task{}, outcome.Refuse("%d runs and verifications are in progress: wait for them; murderctl status shows the progress", len(open))
	}
	if len(s.tasks) >= maxTasks {
		oldest := slices.IndexFunc(s.tasks, finished)
		s.tasks = slices.Delete(s.tasks, oldest, oldest+1)
	}
	t := &Task{Node: s.host.ID, ID: rand.Text(), Step: "waiting", full: full, done: make(chan struct{})}
	s.tasks = append(s.tasks, t)

	update := func(change func(*Task)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		change(t)
	}
	s.host.Go(func(ctx context.Context) {
		var failure string
		if err := work(ctx, update); err != nil {
			failure = brief(err.Error())
			s.host.Log.Error("mail backup failed", "err", err)
		}
		if full {
			update(func(*Task) { s.tried, s.failure = s.host.Now(), failure })
		}

		s.refresh(ctx) // first, so that the client finds the result in the status
		update(func(t *Task) { t.Finished, t.Error = true, failure })
		close(t.done)
		s.Reload()
	})
	return *t, nil
}

func (s *Service) task(_ context.Context, id string) (Task, error) {
	s.mu.Lock()
	tasks := slices.Clone(s.tasks)
	s.mu.Unlock()
	i := slices.IndexFunc(tasks, func(t *Task) bool { return t.ID == id })
	if i < 0 {
		return Task{}, outcome.Refuse("%s does not know this task, and may have restarted: repeat the command", s.host.ID)
	}

	select {
	case <-tasks[i].done:
	case <-time.After(taskWait):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return *tasks[i], nil
}

// startRun takes the names as the map has them. A run of one account does not wait for a full one.
func (s *Service) startRun(_ context.Context, req Request) (Task, error) {
	full := req == Request{}
	return s.start(full, func(ctx context.Context, update func(func(*Task))) error {
		// A limited run would also drop the other accounts, and so end the suspension.
		if !full {
			s.refresh(ctx)
			if err := s.knowledge().blocked; errors.Is(err, errSuspended) {
				return err
			}
		}

		save := func(ctx context.Context, repo *mailrepo.Repository) error { return s.save(ctx, repo, req, update) }
		kind := saving
		if req.Name != "" {
			kind = urgent
		}

		err := s.write(ctx, kind, save)
		for errors.Is(err, errInterrupted) {
			update(func(t *Task) { t.Step = "waiting" })
			err = s.write(ctx, kind, save)
		}
		if err != nil || !full {
			return err
		}

		s.refresh(ctx)
		update(func(t *Task) { t.Step = "maintaining" })
		if err := s.write(ctx, sweeping, s.maintain); !errors.Is(err, errInterrupted) {
			return err
		}
		return nil // the next run repeats it
	})
}

func (s *Service) save(ctx context.Context, repo *mailrepo.Repository, req Request, update func(func(*Task))) error {
	cfg, all := s.cfg.Settings(), s.records()
	own := admin.MailBackup{Backends: s.listed(cfg)}
	job := mailsave.Job{Repository: repo, Map: accountMap{s}, Dialer: s.admin, Rate: int64(cfg.Rate), Now: s.host.Now,
		Backend: mbox.Server(req.Backend), Name: mbox.Name(req.Name),
		Covers: func(server mbox.Server) bool { return covers(s.host.State(), all, own, server) }}
	job.Progress = func(p mailsave.Progress) {
		update(func(t *Task) {
			t.Step, t.Accounts, t.Done, t.Listed, t.Fetched, t.Bytes = "saving", p.Accounts, p.Done, p.Listed, p.Fetched, p.Bytes
		})
	}
	run, total, err := job.Run(ctx)
	if err != nil {
		return err
	}

	job.Progress(total)
	update(func(t *Task) {
		for _, e := range run.Accounts {
			if problem := problemOf(e); problem != "" && job.Selects(e.Name, e.Backend) {
				t.addProblem(e.Name, problem)
			}
		}
		s.host.Log.Info("mail backup finished", "accounts", t.Accounts, "incomplete", t.ProblemCount, "messages", t.Fetched, "bytes", t.Bytes)
	})
	return nil
}

func (s *Service) maintain(ctx context.Context, repo *mailrepo.Repository) error {
	cfg, now := s.cfg.Settings(), s.host.Now()
	run, err := repo.Latest(ctx, now)
	if err != nil {
		return err
	}
	return repo.Maintain(ctx, run, mailrepo.Policy{KeepDays: cfg.KeepDays, KeepMonths: cfg.KeepMonths, VerifyPercent: cfg.VerifyPercent}, now)
}

// startVerify records the faults, so that the next run stores that mail again.
func (s *Service) startVerify(_ context.Context, req Request) (Task, error) {
	return s.start(false, func(ctx context.Context, update func(func(*Task))) error {
		defer s.Reading()()
		repo, err := s.Repository(ctx)
		if err != nil {
			return err
		}

		faults, err := Verify(ctx, repo, s.admin.Namespace(), req, update)
		if err != nil || len(faults) == 0 {
			return err
		}
		return s.Exclusive(ctx, func(repo *mailrepo.Repository) error { return repo.Report(ctx, faults) })
	})
}
