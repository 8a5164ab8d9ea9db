package syncrep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/fsm"
	"murder/test/kit/safety"
)

// This test runs the functions of rules.go and fsm.Protection.After in every order: two deliveries, two leaders, a failover and
// a witness that loses its file. Each request can be delayed, lost, or lose its response. A change other than mail takes the
// steps of a delivery with prefer, in either mode. A delivery with require takes those that end with a barrier that passes.
//
// An actor is a function that is deterministic in the responses that it gets. To learn its next request, it is run again with
// those so far.

type action int

const (
	atRaft action = iota
	atWitness
	store       // the backend stores a message
	wait        // a barrier
	acknowledge // the client is told
	complete    // the replica gets all that the backend has
	fence
	takeOver // the relays close, and the failover says that nothing is missing
	loseFile
	done
)

var actionNames = [...]string{"Raft", "witness", "store", "barrier", "acknowledge", "complete", "fence", "take over", "lose file"}

type request struct {
	action  action
	change  fsm.ChangeProtection
	message int
	brief   bool // the actor reads only the status and the seal, so other responses need not be told apart
}

type response struct {
	record fsm.Protection
	failed bool
}

// world is everything outside the actors.
type world struct {
	raft, witness                    fsm.Protection
	stored, replicated, acknowledged [2]bool
	takenOver                        bool
}

func (w world) lostMail() bool {
	return w.takenOver && (w.acknowledged[0] && !w.replicated[0] || w.acknowledged[1] && !w.replicated[1])
}

// outcomes yields each way in which a request can end.
func (w world) outcomes(r request, yield func(world, response)) {
	next, failure := w, response{failed: true}
	switch r.action {
	case atRaft, atWitness:
		record := &next.raft
		if r.action == atWitness {
			record = &next.witness
		}
		*record = record.After(r.change, 0)
		record.Cause = ""
		yield(w, failure)
		yield(next, failure)
		if r.brief {
			yield(next, response{record: fsm.Protection{Status: record.Status, Seal: record.Seal}})
		} else {
			yield(next, response{record: *record})
		}
		return
	case wait, complete:
		yield(w, failure)
		if w.takenOver {
			return
		}
		if next.replicated[r.message] = w.stored[r.message]; r.action == complete {
			next.replicated = w.stored
		}
	case store:
		next.stored[r.message] = true
	case acknowledge:
		next.acknowledged[r.message] = true
	case fence:
		next.raft = w.raft.After(fsm.ChangeProtection{Step: fsm.ProtectionSeal, Seal: 1}, 0)
	case takeOver:
		next.takenOver = true
	case loseFile:
		next.witness = fsm.Protection{Seal: w.witness.Seal}
	}
	yield(next, response{})
}

// actor makes its requests through do.
type actor func(do func(request) response)

// position is an actor after some responses.
type position struct {
	actor     actor
	responses []response
	request   request
	next      map[response]*position
}

var finished = &position{request: request{action: done}}

func replay(a actor, responses []response) (p *position) {
	defer func() {
		if stopped := recover(); stopped != nil {
			p = &position{a, responses, stopped.(request), map[response]*position{}}
		}
	}()

	n := 0
	a(func(r request) response {
		if n++; n > len(responses) {
			panic(r)
		}
		return responses[n-1]
	})
	return finished
}

func (p *position) after(r response) *position {
	if p.next[r] == nil {
		p.next[r] = replay(p.actor, append(slices.Clone(p.responses), r))
	}
	return p.next[r]
}

// mistake is a wrong build. The zero value is the product.
type mistake struct {
	ownMap, readBeforeStore, joiningIsOut, noRound, noWitness, noSeal bool
}

var errFailed = errors.New("failed")

func (m mistake) pair(do func(request) response) pair {
	at := func(a action) place {
		return func(_ context.Context, c fsm.ChangeProtection) (fsm.Protection, error) {
			if m.noSeal && c.Step == fsm.ProtectionSeal {
				c.Step = fsm.ProtectionRead
			}
			round := c.Round
			if m.noRound && c.Step == fsm.ProtectionEnter {
				c.Round = do(request{action: a}).record.Round
			}

			r := do(request{action: a, change: c})
			if r.failed {
				return r.record, errFailed
			}
			if c.Round != round {
				r.record.Round, r.record.Leader = round, c.Leader
			}
			return r.record, nil
		}
	}
	return pair{raft: at(atRaft), witness: func(string) place { return at(atWitness) }, now: func() time.Time { return time.Unix(0, 0) }}
}

// frontend has a map that says local, whatever has happened since.
func (m mistake) frontend(message int, local fsm.ProtectionStatus) actor {
	return func(send func(request) response) {
		do := func(r request) response {
			r.brief = true
			return send(r)
		}
		p, own := m.pair(do), fsm.Protection{Status: local, Witness: "agent"}
		raft, early := p.raft, response{failed: true}
		if m.readBeforeStore {
			early = do(request{action: atRaft})
		}
		p.raft = func(ctx context.Context, c fsm.ChangeProtection) (fsm.Protection, error) {
			switch {
			case c.Step == fsm.ProtectionRead && m.ownMap:
				return own, nil
			case c.Step == fsm.ProtectionRead && !early.failed:
				return early.record, nil
			}
			record, err := raft(ctx, c)
			if m.joiningIsOut && record.Status == fsm.ProtectionJoining {
				record.Status = fsm.ProtectionOut
			}
			return record, err
		}

		do(request{action: store, message: message})
		_, err := p.acknowledge(context.Background(), own, func() (cause, err error) {
			if r := do(request{action: wait, message: message}); r.failed {
				return errFailed, nil
			}
			return nil, nil
		})
		if err == nil {
			do(request{action: acknowledge, message: message})
		}
	}
}

func (m mistake) leader(id string) actor {
	return func(do func(request) response) { m.lead(id, do) }
}

func (m mistake) lead(id string, do func(request) response) {
	p := m.pair(do)
	p.self = id
	record, err := p.read(context.Background(), p.raft)
	if err != nil || record.Status == fsm.ProtectionIn || record.Seal != 0 {
		return
	}
	_ = p.rejoin(context.Background(), fsm.Protection{Round: record.Round, Witness: record.Witness}, func(uint64) error {
		if r := do(request{action: complete}); r.failed {
			return errFailed
		}
		return nil
	})
}

func (m mistake) failover(do func(request) response) {
	p := m.pair(do)
	do(request{action: fence})
	record, err := p.read(context.Background(), p.raft)
	if err != nil || record.Status != fsm.ProtectionIn {
		return
	}

	if m.noWitness {
		record.Witness = ""
	}
	if verdict := verdictOf(p.combined(context.Background(), record)); verdict.Safe {
		do(request{action: takeOver})
	}
}

// failover is the index of that actor.
const failover = 4

// search is a depth-first search of all states.
type search struct {
	seen      map[state]bool
	records   map[fsm.Protection]uint8
	takeovers int // states after a takeover, with acknowledged mail
}

// state is compact, because there are many.
type state struct {
	raft, witness                    uint8
	stored, replicated, acknowledged [2]bool
	takenOver                        bool
	actors                           [6]*position
}

func (s *search) number(record fsm.Protection) uint8 {
	n, known := s.records[record]
	if !known {
		n = uint8(len(s.records))
		s.records[record] = n
	}
	return n
}

// findLoss returns the steps that lose mail, last first, or nil.
func (s *search) findLoss(w world, actors [6]*position) (steps []string) {
	key := state{s.number(w.raft), s.number(w.witness), w.stored, w.replicated, w.acknowledged, w.takenOver, actors}
	if s.seen[key] {
		return nil
	}
	s.seen[key] = true
	if w.lostMail() {
		return []string{"mail is lost"}
	}
	if w.takenOver && w.acknowledged[0] {
		s.takeovers++
	}

	noTakeover := actors[failover] == finished && !w.takenOver
	if noTakeover || w.replicated == [2]bool{true, true} {
		return nil
	}

	// Nothing is gained by delaying an acknowledgment.
	urgent := slices.IndexFunc(actors[:], func(p *position) bool { return p.request.action == acknowledge })
	for i, p := range actors {
		if p == finished || urgent >= 0 && i != urgent {
			continue
		}
		w.outcomes(p.request, func(next world, r response) {
			moved := actors
			moved[i] = p.after(r)
			// An actor that fails and ends is like one that is never scheduled again.
			if steps != nil || r.failed && moved[i] == finished {
				return
			}
			if steps = s.findLoss(next, moved); steps != nil {
				steps = append(steps, fmt.Sprintf("actor %d: %s, step %d, round %d; failed: %v",
					i, actionNames[p.request.action], p.request.change.Step, p.request.change.Round, r.failed))
			}
		})
	}
	return steps
}

func (m mistake) search() (s *search, steps []string) {
	s = &search{seen: map[state]bool{}, records: map[fsm.Protection]uint8{}}
	var actors [6]*position
	for i, a := range []actor{m.frontend(0, fsm.ProtectionOut), m.frontend(1, fsm.ProtectionIn), m.leader("c1"), m.leader("c2"),
		m.failover, func(do func(request) response) { do(request{action: loseFile}) }} {
		actors[i] = replay(a, nil)
	}

	steps = s.findLoss(world{raft: fsm.Protection{Witness: "agent"}}, actors)
	slices.Reverse(steps)
	return s, steps
}

func TestNoOrderOfEventsLosesMail(t *testing.T) {
	s, steps := mistake{}.search()
	if steps != nil {
		t.Fatal(safety.Violation + strings.Join(steps, "\n"))
	}
	t.Logf("%d states", len(s.seen))
	if s.takeovers == 0 {
		t.Error("no order of events leads to a takeover")
	}
}

func TestSearchFindsMistakes(t *testing.T) {
	for name, m := range map[string]mistake{
		"trusting the frontend's own map":        {ownMap: true},
		"reading before the store":               {readBeforeStore: true},
		"treating joining as out":                {joiningIsOut: true},
		"no round number":                        {noRound: true},
		"not asking the witness":                 {noWitness: true},
		"reading the witness without sealing it": {noSeal: true},
	} {
		if _, steps := m.search(); steps == nil {
			t.Errorf("%s loses no mail", name)
		}
	}
}
