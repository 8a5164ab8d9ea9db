package mailbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/config"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/objstore"
)

const (
	// settingPrefix and a backup node's ID is the key of its admin.MailBackup, from fsm.Version8 on.
	settingPrefix = "mail-backup/"
	maxExamples   = 5 // a setting's size is limited
	refreshLimit  = 5 * time.Minute
	proposeLimit  = 5 * time.Second
)

// knowledge is what a backup node has last read from its repository.
type knowledge struct {
	record    admin.MailBackup
	read      time.Time
	blocked   error // why no scheduled run may start
	savedUpTo time.Time
	finished  time.Time // the newest run
	users     map[mbox.Name]admin.UserBackup
}

func (s *Service) knowledge() knowledge {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known
}

// published returns the records in the replicated state.
func published(v *fsm.View) map[string]admin.MailBackup {
	byNode := map[string]admin.MailBackup{}
	for setting := range v.Settings {
		var b admin.MailBackup
		if strings.HasPrefix(setting.Key, settingPrefix) && json.Unmarshal([]byte(setting.Value), &b) == nil {
			byNode[b.Node] = b
		}
	}
	return byNode
}

// records returns the state of each backup node, sorted.
func (s *Service) records() []admin.MailBackup {
	byNode := published(s.host.State())
	if own := s.knowledge().record; own.Repository != "" {
		byNode[own.Node] = own
	}
	return slices.SortedFunc(maps.Values(byNode), func(a, b admin.MailBackup) int { return cmp.Compare(a.Node, b.Node) })
}

// refresh reads the repository, and publishes its state.
func (s *Service) refresh(ctx context.Context) {
	s.refreshing.Lock()
	defer s.refreshing.Unlock()

	cfg, before := s.cfg.Settings(), s.knowledge()
	var k knowledge
	if cfg.Repository != "" {
		k = s.survey(ctx, cfg, before)
	}
	if ctx.Err() != nil {
		return
	}

	s.mu.Lock()
	if cfg.Repository != before.record.Repository {
		s.tried, s.failure = time.Time{}, ""
	}
	k.record.Error = cmp.Or(k.record.Error, s.failure)
	s.known = k
	s.mu.Unlock()

	if before.record.Repository != "" && cfg.Repository != before.record.Repository {
		s.gate.change(s.gate.interrupt)
	}
	if err := s.publish(ctx, k.record); err != nil {
		s.host.Log.Warn("cannot publish the state of the mail backups", "err", err)
		s.mu.Lock()
		s.known.read = time.Time{} // the next tick tries again
		s.mu.Unlock()
	}
}

// survey keeps the earlier results if it cannot read the repository, so that they continue to age.
func (s *Service) survey(ctx context.Context, cfg config.MailBackup, k knowledge) knowledge {
	ctx, cancel := context.WithTimeout(ctx, refreshLimit)
	defer cancel()

	if k.record.Repository != cfg.Repository {
		s.catchUp(ctx)
		k = knowledge{record: published(s.host.State())[s.host.ID]}
	}
	if k.record.Repository != cfg.Repository {
		k.record = admin.MailBackup{Node: s.host.ID, Repository: cfg.Repository, Since: s.host.Now().UTC()}
	}
	k.record.Backends, k.record.Every, k.record.Error, k.read = s.listed(cfg), cfg.Every.Duration, "", time.Now()

	err := s.readRepository(ctx, cfg, &k)
	if k.blocked = err; err != nil {
		k.record.Error = brief(err.Error())
	}
	return k
}

func (s *Service) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, proposeLimit)
	defer cancel()
	_, _ = s.host.Barrier(ctx) // without a leader, the local state has to do
}

func (s *Service) readRepository(ctx context.Context, cfg config.MailBackup, k *knowledge) error {
	repo, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	if err := s.checkWriter(repo.Header); err != nil {
		s.gate.change(s.gate.interrupt) // another node has taken over
		return err
	}

	health, err := repo.Health(ctx)
	if err != nil {
		return err
	}
	k.record.Corrupt, k.record.CorruptNames = len(health.Faults), nil
	for _, f := range health.Faults {
		if len(k.record.CorruptNames) < maxExamples && !slices.Contains(k.record.CorruptNames, string(f.Name)) {
			k.record.CorruptNames = append(k.record.CorruptNames, string(f.Name))
		}
	}
	if store, err := s.store(cfg); err == nil {
		versioned, isBucket, err := objstore.Versioned(ctx, store) // the credentials need not allow this query
		k.record.Unversioned = err == nil && isBucket && !versioned
	}

	run, err := repo.Latest(ctx, s.host.Now())
	switch {
	case errors.Is(err, mailrepo.ErrNoRun):
		k.savedUpTo, k.finished, k.users, k.record.Run, k.record.Results = k.record.Since, time.Time{}, nil, time.Time{}, nil
		return nil
	case errors.Is(err, mailrepo.ErrCorrupt): // a new run is the repair
		k.savedUpTo, k.record.Error = time.Time{}, brief(err.Error())
		return nil
	case err != nil:
		return err
	}

	k.savedUpTo, k.finished, k.users = savedUpTo(run), run.Finished, map[mbox.Name]admin.UserBackup{}
	for _, e := range run.Accounts {
		k.users[e.Name] = admin.UserBackup{Saved: e.Saved, Node: s.host.ID, Problem: problemOf(e)}
	}
	k.record.Run, k.record.Results = run.Time, results(run, k.record.Results)

	v, all := s.host.State(), append(slices.DeleteFunc(s.records(), func(b admin.MailBackup) bool { return b.Node == s.host.ID }), k.record)
	return checkMap(run, func(name mbox.Name) bool {
		e, ok := v.Get(name)
		return ok && slices.ContainsFunc(all, func(b admin.MailBackup) bool { return covers(v, all, b, e.Location.Server()) })
	})
}

var errSuspended = errors.New("scheduled runs are suspended")

// checkMap holds scheduled runs back if no node would save most accounts again, as in a rebuilt cluster. Runs would omit them,
// and retention would then delete their only backups.
func checkMap(run *mailrepo.Run, remains func(mbox.Name) bool) error {
	gone := 0
	for _, e := range run.Accounts {
		if !remains(e.Name) {
			gone++
		}
	}
	if 2*gone <= len(run.Accounts) {
		return nil
	}
	return fmt.Errorf("%w, because the covered backends lack %d of the newest run's %s: restore them, or correct backup.mail.backends; "+
		"murderctl backup mail run lets their backups expire", errSuspended, gone, admin.Count(len(run.Accounts), "account"))
}

// results summarizes a run by backend. An account without any backup keeps its backend's earlier age growing.
func results(run *mailrepo.Run, before []admin.MailBackupResult) []admin.MailBackupResult {
	unsavedSince := map[string]time.Time{}
	for _, r := range before {
		unsavedSince[r.Backend] = r.Oldest
	}

	byBackend, examples := map[string]admin.MailBackupResult{}, 0
	for _, e := range run.Accounts {
		r := byBackend[string(e.Backend)]
		r.Backend = string(e.Backend)
		saved := cmp.Or(unsavedSince[r.Backend], run.Time)
		if e.Index != "" {
			saved = e.Saved
			r.Accounts++
		}
		r.Oldest = earlier(cmp.Or(r.Oldest, saved), saved).UTC().Truncate(time.Second)

		if problem := problemOf(e); problem != "" {
			if r.Incomplete++; r.Incomplete == 1 && examples < maxExamples {
				r.Example, examples = string(e.Name)+": "+problem, examples+1
			}
		}
		byBackend[r.Backend] = r
	}
	return slices.SortedFunc(maps.Values(byBackend), func(a, b admin.MailBackupResult) int { return cmp.Compare(a.Backend, b.Backend) })
}

// publish stores this node's record, or deletes it if it is empty. The record of a removed node keeps its alarm until
// there is another backup node.
func (s *Service) publish(ctx context.Context, own admin.MailBackup) error {
	v := s.host.State()
	if v.ClusterVersion() < fsm.Version8 {
		return nil
	}

	wanted := map[string]string{s.host.ID: ""}
	if own.Repository != "" {
		value, err := json.Marshal(own)
		if err != nil {
			return err
		}
		wanted[s.host.ID] = string(value)
		for node := range published(v) {
			if _, member := v.Node(node); !member && node != s.host.ID {
				wanted[node] = ""
			}
		}
	}

	ctx, cancel := context.WithTimeout(ctx, proposeLimit)
	defer cancel()
	var errs []error
	for node, value := range wanted {
		if v.Setting(settingPrefix+node) != value {
			errs = append(errs, s.host.Propose(ctx, fsm.SetSetting{Key: settingPrefix + node, Value: value}))
		}
	}
	return errors.Join(errs...)
}

func (s *Service) describe(n *admin.NodeStatus) {
	n.MailBackups = s.records()
	own := slices.IndexFunc(n.MailBackups, func(b admin.MailBackup) bool { return b.Node == s.host.ID })

	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.tasks, func(t *Task) bool { return !t.Finished && t.Step != "waiting" }); i >= 0 && own >= 0 {
		n.MailBackups[own].Running = s.tasks[i].Progress()
	}
}
