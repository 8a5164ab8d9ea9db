package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"murder/fsm"
)

func TestLocksAreSavedBeforeTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := quietReplica(t)
		var saved atomic.Uint64
		allowedFrom := time.Now().Add(10 * time.Second)
		go Saver{
			Replica: r, Saved: saved.Load, Interval: func() time.Duration { return time.Minute },
			Allowed: func() bool { return time.Now().After(allowedFrom) },
			Save:    func() error { saved.Store(r.changedAt()); return nil },
		}.Run(t.Context())
		var index uint64
		for _, step := range []struct {
			command fsm.Command
			wait    time.Duration
			saved   bool
		}{
			{fsm.SetClusterVersion{Version: 5}, 2 * time.Second, false},
			{fsm.LockUser{Lock: fsm.UserLock{User: "jane"}}, 2 * time.Second, false},
			{fsm.MailboxWrite{Write: activate("user.c")}, 8 * time.Second, true},
			{fsm.MailboxWrite{Write: activate("user.a")}, 2 * time.Second, false},
			{fsm.UnlockUser{User: "jane"}, 2 * time.Second, true},
			{fsm.MailboxWrite{Write: activate("user.b")}, time.Minute, true},
		} {
			index++
			r.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: step.command}})})
			time.Sleep(step.wait)
			synctest.Wait()
			if got := saved.Load() == index; got != step.saved {
				t.Errorf("%v after %T: saved is %v", step.wait, step.command, got)
			}
		}
	})
}
