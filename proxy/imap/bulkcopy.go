package imap

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"murder/internal/bulk"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// A large COPY or MOVE to a synchronous backend runs in parts, each of which waits for the replica (package bulk). The client gets
// one COPYUID. A COPY that fails is undone (bulkundo.go). A MOVE that fails keeps what it has moved (RFC 6851 section 3.3), so
// it never needs quota for more than one part.

// progressEvery keeps a client from timing out.
const progressEvery = 10 * time.Second

var (
	errInterrupted   = no("UNAVAILABLE", "The command was interrupted for maintenance, try again")
	errTargetChanged = no("UNAVAILABLE", "The destination mailbox was replaced during the command")
)

// bulkCopy is one such command.
type bulkCopy struct {
	s      *session
	src    *conn
	to     mbox.Entry
	ext    string // the destination, as the client named it
	across bool   // it is on another server
	move   bool

	list     originals
	begun    int       // how many of them have been part of a command
	stored   []copyUID // one for each part that has stored messages
	withheld []byte    // the responses to a MOVE, which must follow its COPYUID (RFC 6851 section 4.3)
}

// planBulk returns nil unless a COPY or MOVE is to run in parts.
func (s *session) planBulk(c *command, set, ext string, to mbox.Entry) (*bulkCopy, error) {
	server, src := to.Location.Server(), s.sel.at
	if !s.cfg.Replication.Synchronous(server) || !src.mayBeMany(set) {
		return nil, nil
	}
	if undoable := s.rights(to).Has(mbox.Read | mbox.DeleteMsg | mbox.Expunge); !undoable && !c.removes() {
		return nil, nil
	}

	list, err := src.listOriginals(set, strings.HasPrefix(c.name, "UID "))
	if err != nil || list.cost() <= maxUnpaced {
		return nil, err
	}
	return &bulkCopy{s: s, src: src, to: to, ext: ext, across: !s.srv.same(server, src.server), move: c.removes(), list: list}, nil
}

func (b *bulkCopy) run() error {
	if b.across {
		if err := b.s.mayCopy(b.to, b.move); err != nil {
			return err
		}
	}
	defer b.src.postponeDrain()()

	if !b.move {
		if err := b.eachPart(b.copyPart); err != nil {
			return b.undo(err)
		}
		return okCode(joinCopyUIDs(b.stored), "Completed")
	}

	err := b.eachPart(b.movePart)
	if errors.Is(err, errUnreplicated) {
		return err
	}
	if code := joinCopyUIDs(b.stored); code != "" && b.s.rights(b.to).Has(mbox.Read) {
		b.s.writeRaw([]byte("* OK [" + code + "] Copied\r\n"))
	}
	b.s.writeRaw(b.withheld)
	if err != nil {
		return err
	}
	return ok("Completed")
}

// eachPart calls store with the UIDs of each part. store must wait for the replica.
func (b *bulkCopy) eachPart(store func(set string) error) error {
	var sizer bulk.Sizer
	for reported := time.Now(); b.begun < len(b.list); {
		limit, err := b.nextLimit(sizer.Limit())
		if err != nil {
			return err
		}

		part, began := b.list[b.begun:].part(limit), time.Now()
		b.begun += len(part)
		if err := store(part.uidSet()); err != nil {
			return err
		}
		if n := len(b.stored); n > 1 && b.stored[n-1].validity != b.stored[0].validity {
			return errTargetChanged
		}
		sizer.Record(part.cost(), time.Since(began))

		if time.Since(reported) >= progressEvery {
			_ = b.s.say(fmt.Sprintf("* OK %d of %d messages done\r\n", b.begun, len(b.list))) // a COPY finishes without its client too
			reported = time.Now()
		}
	}
	return nil
}

// nextLimit returns the size of the next part. A move, a switchover or a shutdown leaves only seconds, in which the destination
// may accept no connection for an undo. So a COPY then sends all the rest, unless that needs a source that is about to go.
func (b *bulkCopy) nextLimit(paced int64) (int64, error) {
	if err := b.s.admitWrite(b.to.Location.Server()); err != nil {
		return 0, err
	}

	leaving := b.s.wish() != nil || b.s.mustLeave()
	switch held := locate.Held(b.s.cfg.Directory.View(), b.to.Name); {
	case !leaving && !held:
		return paced, nil
	case b.move, b.across && leaving:
		return 0, errInterrupted
	}
	return math.MaxInt64, nil
}

// record notes a part's copies, even if the replica has not confirmed them.
func (b *bulkCopy) record(copies copyUID) {
	if copies.from != "" {
		b.stored = append(b.stored, copies)
	}
}

func (b *bulkCopy) copyPart(set string) error {
	if !b.across {
		return b.storeWithin("UID COPY "+set, &exchange{})
	}

	t := &transfer{s: b.s, src: b.src, to: b.ext, toName: b.to.Name}
	if err := t.survey("UID FETCH " + set); err != nil || len(t.list) == 0 {
		return err
	}
	err := t.copyTo(b.to.Location.Server())
	b.record(t.stored)
	return err
}

// storeWithin has the backend copy or move a part.
func (b *bulkCopy) storeWithin(command string, x *exchange) error {
	var moved copyUID
	x.all, x.stores = true, b.to.Name
	x.take = func(line []byte) bool {
		isCode := bytes.HasPrefix(line, []byte("* OK [COPYUID "))
		if isCode {
			moved = parseCopyUID(line)
		}
		return isCode
	}
	err := b.src.do(x, func(tag string) []byte { return append(appendName([]byte(tag+" "+command), b.ext), "\r\n"...) })
	if err != nil {
		return err
	}
	if !x.succeeded() {
		return refusalOf(x.tagged)
	}

	b.record(moved)
	b.record(parseCopyUID(x.tagged))
	return b.src.awaitReplica(x)
}

// movePart follows the rules of moveWithin and copyAcross.
func (b *bulkCopy) movePart(set string) error {
	if len(b.withheld) > maxWithheld {
		return no("LIMIT", "Too many messages for one command; move the rest with another")
	}
	stop := b.s.out.withhold()
	defer func() { b.withheld = append(b.withheld, stop()...) }()
	if err := b.s.say(""); err != nil { // an earlier write error would end the part between its COPY and its EXPUNGE
		return err
	}

	if !b.across && !b.s.canMoveInSteps(b.to) {
		return b.moveInOneStep(set)
	}
	before := len(b.stored)
	switch err := b.copyPart(set); {
	case err != nil && !b.across && answer(err).code == "OVERQUOTA":
		return b.moveInOneStep(set)
	case err != nil, len(b.stored) == before:
		return err
	}
	return b.src.expungeAll(b.stored[before].from)
}

func (b *bulkCopy) moveInOneStep(set string) error {
	source := b.s.sel.name
	return explainLostMove(b.storeWithin("UID MOVE "+set, &exchange{removes: true}), source)
}
