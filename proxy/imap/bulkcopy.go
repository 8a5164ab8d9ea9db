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
// one COPYUID. A MOVE that fails keeps what it has moved (RFC 6851 section 3.3), so it never needs quota for more than one part.
//
// A COPY is all or nothing (RFC 9051 section 6.4.7), but its copies are never removed: another client may have seen them, and may
// delete the originals at any later time. So it begins only if no refusal is expected (bulkcheck.go), and then runs to its end.
//
// Cyrus: nothing shows that a message has not been seen. \Recent is kept for each user, and ignores EXAMINE (index.c, index_writeseen).

// progressEvery keeps a client from timing out.
const progressEvery = 10 * time.Second

var (
	errInterrupted   = no("UNAVAILABLE", "The command was interrupted for maintenance, try again")
	errTargetChanged = no("UNAVAILABLE", "The destination mailbox was replaced during the command")
	// errPartlyCopied ends the session without a tagged response, because NO would claim that nothing was copied.
	errPartlyCopied = errors.New("a failed COPY may have left copies")
)

// bulkCopy is one such command.
type bulkCopy struct {
	s      *session
	src    *conn
	dst    *conn // of a COPY; src unless across is set
	to     mbox.Entry
	ext    string // the destination, as the client named it
	across bool   // it is on another server
	move   bool

	list     originals
	sizer    bulk.Sizer
	reported time.Time     // when the client was last sent the progress
	carrying time.Duration // of the last part; it depends on the mailbox, not on the size of the part
	begun    int           // how many of them have been part of a command
	stored   []copyUID     // one for each part that has stored messages
	withheld []byte        // the responses to a MOVE, which must follow its COPYUID (RFC 6851 section 4.3)
}

// planBulk returns nil unless a COPY or MOVE is to run in parts.
func (s *session) planBulk(c *command, set, ext string, to mbox.Entry) (*bulkCopy, error) {
	server, src := to.Location.Server(), s.sel.at
	if !s.cfg.Replication.Synchronous(server) || !src.mayBeMany(set) {
		return nil, nil
	}
	if !c.removes() && s.srv.partial.has(to.Name) {
		return nil, nil
	}

	list, err := src.listOriginals(set, strings.HasPrefix(c.name, "UID "))
	if err != nil || list.cost() <= maxUnpaced {
		return nil, err
	}

	b := &bulkCopy{s: s, src: src, to: to, ext: ext, across: !s.srv.same(server, src.server), move: c.removes(), list: list, reported: time.Now()}
	if b.across {
		if err := s.mayCopy(to, b.move); err != nil {
			return nil, err
		}
	}
	if b.move {
		return b, nil
	}

	if err := b.connect(); err != nil {
		return nil, err
	}
	if fits, err := b.fitsQuota(); !fits {
		return nil, err
	}
	return b, nil
}

func (b *bulkCopy) connect() (err error) {
	if b.dst = b.src; b.across {
		b.dst, err = b.s.to(b.to.Location.Server())
	}
	return err
}

func (b *bulkCopy) run() error {
	defer b.src.postponeDrain()()
	if b.move {
		return b.runMove()
	}
	return b.runCopy()
}

func (b *bulkCopy) runCopy() error {
	if b.across {
		if err := b.dryRun(); err != nil {
			return err
		}
		if err := b.connect(); err != nil {
			return err
		}
		defer b.dst.postponeDrain()() // a switchover allows no new connection
	}
	b.s.copying.Store(true)
	defer b.s.copying.Store(false)

	switch unconfirmed, err := b.copyAll(); {
	case err != nil && (len(b.stored) > 0 || errors.Is(err, errLost)):
		b.s.srv.partial.add(b.to.Name)
		return fmt.Errorf("%w in %q: %w", errPartlyCopied, b.to.Name, err)
	case err != nil:
		return err
	case unconfirmed != nil:
		return unconfirmed
	}
	return okCode(joinCopyUIDs(b.stored), "Completed")
}

// copyAll stores the rest at once if the replica fails, or if maintenance waits. Like a single command, a COPY is admitted only
// once, but it sends nothing more to a backend that has been fenced.
func (b *bulkCopy) copyAll() (unconfirmed, err error) {
	destination := b.s.srv.station(b.dst.server)
	for b.begun < len(b.list) {
		if b.s.srv.fencedSince(destination) {
			return unconfirmed, locate.ErrFenced
		}

		limit := b.sizer.Limit()
		if unconfirmed != nil || b.isAwaited() {
			limit = math.MaxInt64
			b.s.log().Info("the rest of a COPY is not paced", "done", b.begun, "messages", len(b.list), "to", b.to.Name)
		}
		if err := b.nextPart(limit, b.copyPart); errors.Is(err, errUnreplicated) {
			unconfirmed = err
		} else if err != nil {
			return unconfirmed, err
		}
	}
	return unconfirmed, nil
}

func (b *bulkCopy) runMove() error {
	err := b.moveAll()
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

func (b *bulkCopy) moveAll() error {
	for b.begun < len(b.list) {
		if err := b.s.admitWrite(b.to.Location.Server()); err != nil {
			return err
		}
		if b.isAwaited() {
			return errInterrupted
		}
		if err := b.nextPart(b.sizer.Limit(), b.movePart); err != nil {
			return err
		}
	}
	return nil
}

// nextPart calls store with the UIDs of a part. store must wait for the replica.
func (b *bulkCopy) nextPart(limit int64, store func(set string) error) error {
	part, began := b.list[b.begun:].part(limit), time.Now()
	b.begun += len(part)
	if err := store(part.uidSet()); err != nil {
		return err
	}
	if n := len(b.stored); n > 1 && b.stored[n-1].validity != b.stored[0].validity {
		return errTargetChanged
	}

	b.sizer.Record(part.cost(), time.Since(began)-b.carrying)
	b.reportProgress(b.begun, "done")
	return nil
}

func (b *bulkCopy) reportProgress(count int, state string) {
	if time.Since(b.reported) >= progressEvery {
		_ = b.s.say(fmt.Sprintf("* OK %d of %d messages %s\r\n", count, len(b.list), state)) // a COPY finishes without its client too
		b.reported = time.Now()
	}
}

// isAwaited reports whether a move, a switchover or a shutdown waits for the command.
func (b *bulkCopy) isAwaited() bool {
	return b.s.wish() != nil || b.s.mustLeave() || locate.Held(b.s.cfg.Directory.View(), b.to.Name)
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

	t := &transfer{s: b.s, src: b.src, dst: b.dst, to: b.ext, toName: b.to.Name, move: b.move}
	if err := t.survey("UID FETCH " + set); err != nil || len(t.list) == 0 {
		return err
	}
	err := t.copyTo(b.to.Location.Server())
	b.record(t.stored)
	b.carrying = t.carrying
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
