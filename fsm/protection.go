package fsm

import (
	"cmp"

	"murder/internal/mbox"
)

// This file has the record of whether a synchronous pair's replica has all acknowledged mail, and all its transitions.
// The record is kept twice, with the same transitions: in Raft (protection_table.go), and by the replica's agent, the
// witness. Package cluster/pairs/syncrep decides who takes which step.

// ProtectionStatus is the status of a synchronous pair. The values are stored.
type ProtectionStatus uint8

// The statuses. A record that is missing or lost says ProtectionOut.
const (
	ProtectionOut     ProtectionStatus = iota // mail may be acknowledged with one copy
	ProtectionJoining                         // frontends wait for the replica, but older mail may be missing there
	ProtectionIn                              // the replica has every acknowledged message
)

// maxCause limits Protection.Cause, which a frontend can write.
const maxCause = 400

// Protection is the record of one backend. Its times are Unix milliseconds, and decide nothing.
type Protection struct {
	Backend mbox.Server
	Status  ProtectionStatus
	// Round rises with each attempt to reach ProtectionIn, and Leader is the node that has made it. A deposed leader can
	// choose the same number.
	Round  uint64
	Leader string
	// Seal is the Backend.FencedAt of the failover that has frozen the record, or 0.
	Seal int64

	Since   int64  // when the status left ProtectionIn; 0 in that status, or if unknown
	Cause   string // why it did
	Entered int64  // when it last became ProtectionIn

	// The other fields are only in Raft.

	Replica mbox.Server
	Witness string // a node ID, or ""
	// Strict forbids a frontend to acknowledge mail while it reaches neither Raft nor the witness.
	Strict bool
	// Announced is a log index that every frontend must have applied before a round begins, or 0. A frontend that is cut
	// off follows its old map, and could otherwise acknowledge mail by rules that no takeover checks.
	Announced uint64
}

// ProtectionStep is the kind of a ChangeProtection. The values are stored.
type ProtectionStep uint8

// The steps, with the fields that they read.
const (
	ProtectionRead     ProtectionStep = iota // changes nothing
	ProtectionDoubt                          // At, Cause
	ProtectionJoin                           // At, Round, Leader, Replica
	ProtectionEnter                          // At, Round
	ProtectionSeal                           // Seal; in Raft, the fence takes this step
	ProtectionUnseal                         // Seal; likewise
	ProtectionSetRules                       // Witness, Strict, Replica
	ProtectionAgree                          // Announced
)

// ChangeProtection takes one step. It is refused (RefusedChanged) if that changes nothing.
type ChangeProtection struct {
	Backend mbox.Server
	Step    ProtectionStep

	At        int64
	Cause     string
	Round     uint64
	Leader    string
	Seal      int64
	Replica   mbox.Server
	Witness   string
	Strict    bool
	Announced uint64
}

// AllowsOneCopy reports whether mail that was stored before the record was read may be acknowledged without the replica.
func (p Protection) AllowsOneCopy() bool { return p.Status == ProtectionOut && p.Seal == 0 }

// MayHaveNotes reports whether a frontend can have acknowledged mail with one copy although neither place says so.
func (p Protection) MayHaveNotes() bool { return !p.Strict || p.Announced != 0 }

// After returns the record after a step, which leaves it unchanged if it does not apply. index is that of the log entry.
func (p Protection) After(c ChangeProtection, index uint64) Protection {
	switch {
	case c.Step == ProtectionSeal:
		p.Seal = max(p.Seal, c.Seal)
	case c.Step == ProtectionUnseal && c.Seal == p.Seal:
		p.Seal = 0
	case p.Seal != 0:
	case c.Step == ProtectionDoubt && p.Status != ProtectionOut:
		p.Status, p.Since, p.Cause = ProtectionOut, cmp.Or(p.Since, c.At), clip(c.Cause, maxCause)
	case c.Step == ProtectionJoin && c.Round > p.Round && c.Replica == p.Replica && p.Announced == 0:
		p.Status, p.Round, p.Leader, p.Since = ProtectionJoining, c.Round, c.Leader, cmp.Or(p.Since, c.At)
	case c.Step == ProtectionEnter && p.Status == ProtectionJoining && c.Round == p.Round:
		p.Status, p.Since, p.Cause, p.Entered = ProtectionIn, 0, "", c.At
	case c.Step == ProtectionSetRules && c.Replica == p.Replica:
		return p.withRules(c.Witness, c.Strict, index)
	case c.Step == ProtectionAgree && c.Announced == p.Announced:
		p.Announced = 0
	}
	return p
}

// withRules announces a change only if it takes a way to acknowledge mail from the frontends.
func (p Protection) withRules(witness string, strict bool, index uint64) Protection {
	if strict && !p.Strict || witness != p.Witness && p.Witness != "" {
		p.Announced = index
	}
	if witness != p.Witness {
		p = p.restarted("its replica's agent has changed", index)
	}
	p.Witness, p.Strict = witness, strict
	return p
}

// withReplica returns the record for another replica, or for none.
func (p Protection) withReplica(replica mbox.Server, index uint64) Protection {
	p = p.withRules("", p.Strict, index).restarted("", index)
	p.Replica, p.Cause = replica, "its replica is new"
	if replica == "" {
		p.Status, p.Cause = ProtectionOut, "it has no replica"
	}
	return p
}

// restarted ends the present round, so that only a new comparison leads to ProtectionIn.
func (p Protection) restarted(cause string, index uint64) Protection {
	p.Round = max(p.Round+1, index)
	if p.Status == ProtectionIn {
		p.Status, p.Cause = ProtectionJoining, cause
	}
	return p
}

// newProtection returns a backend's first record. predecessor is that of the server whose users it has taken over, or zero.
// The frontends know the pair's rules then, so a dead one delays nothing.
func newProtection(backend, replica mbox.Server, predecessor Protection, index uint64) Protection {
	p := Protection{Backend: backend, Status: ProtectionJoining, Strict: predecessor.Strict, Announced: predecessor.Announced}
	if predecessor.Backend == "" {
		p.Announced = index
	}
	p.Since = predecessor.Seal * 1000
	p.Entered = p.Since

	p = p.withReplica(replica, index)
	if replica != "" {
		p.Cause = "it has not been compared with its replica yet"
	}
	return p
}
