// Package pairstate builds the states of a pair for unit tests.
package pairstate

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// Changes lead from an empty cluster to a state of the server a. Its partner is b.
type Changes []fsm.Command

func (c Changes) Then(more ...fsm.Command) Changes { return slices.Concat(c, more) }

var (
	Single     = Changes{mailboxAt("user.jane", "a!p"), mailboxAt("user.joe", "a!p")}
	Active     = Single.Then(ReplicaRecord("b", "a"))
	Fenced     = Active.Then(FenceRecord("a", fsm.Fenced, "b"))
	Switching  = Fenced.Then(fsm.FailOver{From: "a", To: "b", Names: []mbox.Name{"user.jane"}})
	FailedOver = Switching.Then(fsm.FailOver{From: "a", To: "b", Names: []mbox.Name{"user.joe"}}, ReplicaRecord("b", ""))
	Returned   = FailedOver.Then(FenceRecord("a", fsm.Returned, "b"))
	Rejoined   = Returned.Then(ReplicaRecord("a", "b"))
)

func mailboxAt(name mbox.Name, at mbox.Location) fsm.Command {
	return fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: name, Location: at}}
}

func ReplicaRecord(name, primary mbox.Server) fsm.Command {
	return fsm.PutBackend{Backend: fsm.Backend{Name: name, ReplicaOf: primary}}
}

func FenceRecord(name mbox.Server, fence fsm.Fence, successor mbox.Server) fsm.Command {
	return fsm.PutBackend{Backend: fsm.Backend{Name: name, Fence: fence, Successor: successor}}
}

func OpenJob(item fsm.ItemSpec) Changes {
	return Changes{fsm.CreateJob{ID: 1, Spec: fsm.JobSpec{Limits: fsm.JobLimits{Parallel: 1}}},
		fsm.AddJobItems{Job: 1, Items: []fsm.ItemSpec{item}}, fsm.ControlJob{Job: 1, Action: fsm.StartJob}}
}

func OpenMove(from, to mbox.Server) Changes {
	return OpenJob(fsm.ItemSpec{Name: "user.jane", Resources: fsm.MoveResources(from, to)})
}

func (c Changes) Apply(t *testing.T, version uint32) *service.Host {
	t.Helper()
	h := NewHost()
	for _, command := range (Changes{fsm.SetClusterVersion{Version: version}}).Then(c...) {
		if put, ok := command.(fsm.PutBackend); ok {
			put.Backend.Index = pairjob.RecordOf(h.State(), put.Backend.Name).Index
			command = put
		}
		if err := h.Propose(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

// NewHost is a coordinator that consists of an empty state machine.
func NewHost() *service.Host {
	m := fsm.New()
	return &service.Host{ID: "c1", Role: identity.Coordinator, Log: slog.New(slog.DiscardHandler), Now: time.Now, State: m.View,
		Member: func() bool { return true }, Barrier: func(context.Context) (uint64, error) { return m.Index(), nil },
		Propose: func(_ context.Context, c fsm.Command) error {
			applied, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
			if err != nil {
				return err
			}
			return commit.Refused(applied.Results[0])
		}}
}

// WantRefusal wants an error that contains a text, or none if the text is empty.
func WantRefusal(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %q", what, err, text)
	}
}
