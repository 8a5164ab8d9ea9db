package syncrep

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
)

// A witness serves reads from memory, but a failover needs it to write its seal. So the leader has it write regularly. While that
// fails, the pair uses Raft alone, like one without an agent.

var callWitnessTest = service.Method[service.None, service.None]{Name: "sync-witness-test", Access: service.Coordinators}

const (
	witnessTestFile  = "witness-test.json"
	witnessTestEvery = 5 * time.Second
	dropWitnessAfter = 15 * time.Second
)

// witnessFault is zero while the witness can write.
type witnessFault struct {
	node  string
	since time.Time
	err   error
}

func (f witnessFault) lasts() bool { return f.err != nil && time.Since(f.since) >= dropWitnessAfter }

func (s *Service) serveWitnessTest(context.Context, identity.Member, service.None) (service.None, error) {
	return nil, saveJSON(filepath.Join(s.cfg.DataDir, witnessTestFile), s.host.Now())
}

// testWitness leaves an agent that is down to review, because it is usually back soon, or the replica is down with it.
func (w *pairWatch) testWitness(ctx context.Context, record fsm.Protection) {
	v := w.host.State()
	agent, exists := v.Node(chooseWitness(v, record))
	if time.Since(w.witnessTested) < witnessTestEvery || exists && w.host.Gone(agent.ID) {
		return
	}

	var err error
	if exists && v.ClusterVersion() >= fsm.Version8 {
		limited, cancel := context.WithTimeout(ctx, witnessLimit)
		defer cancel()
		_, err = callWitnessTest.Call(limited, w.host, agent, nil)
	}
	w.witnessTested = time.Now()

	fault := witnessFault{}
	if err != nil {
		fault = witnessFault{agent.ID, time.Now(), fmt.Errorf("its replica's agent %s cannot write its record: %w", agent.ID, err)}
	}
	if old := w.witnessFault.Load(); old.node == fault.node {
		fault.since = old.since
	}
	w.witnessFault.Store(&fault)
}

// usableWitness is chooseWitness without one that has long failed its tests.
func (w *pairWatch) usableWitness(v *fsm.View, record fsm.Protection) string {
	witness := chooseWitness(v, record)
	if fault := w.witnessFault.Load(); fault.node == witness && (fault.lasts() || record.Witness == "") {
		return ""
	}
	return witness
}

// witnessError returns why the record's witness could not write a seal, or nil.
func (w *pairWatch) witnessError(record fsm.Protection) error {
	if fault := w.witnessFault.Load(); fault.node == record.Witness && record.Seal == 0 {
		return fault.err
	}
	return nil
}

func (w *pairWatch) witnessFindings() []admin.Finding {
	fault := w.witnessFault.Load()
	if !fault.lasts() {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelNotice, Kind: "sync", Subject: string(w.Backend),
		Detail: fmt.Sprintf("%v; the pair does without it, so its mail may be deferred while there is no quorum", fault.err),
		Diagnosis: admin.Diagnose("agent-cannot-write", fault.node+" cannot write its record of "+string(w.Backend),
			admin.Do("check the disk of node.data_dir, and the connection to the leader").On(fault.node))}}
}
