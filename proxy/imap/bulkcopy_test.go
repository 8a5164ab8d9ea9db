package imap

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/safety"
	seeds "murder/test/kit/seed"
)

func TestPartsNameEachMessageOnce(t *testing.T) {
	random := seeds.From(seeds.Or(t, 1))
	for range 200 {
		var mailbox, chosen []uint32
		var list originals
		for seq, uid := uint32(1), uint32(0); seq <= 100; seq++ {
			uid += 1 + uint32(random.IntN(4)/3)
			if mailbox = append(mailbox, uid); random.IntN(4) > 0 {
				list, chosen = append(list, original{seq, uid, uint32(random.IntN(50_000))}), append(chosen, uid)
			}
		}

		var parts []copyUID
		for done := 0; done < len(list); {
			part := list[done:].part(1 + int64(random.IntN(500_000)))
			set := part.uidSet()
			named := slices.DeleteFunc(slices.Clone(mailbox), func(uid uint32) bool { return !inSet(set, uid) })
			parts = append(parts, parseCopyUID(fmt.Appendf(nil, "x OK [COPYUID 7 %s %d:%d] done", formatSet(named), done+1, done+len(named))))
			done += len(part)
		}
		if got, want := joinCopyUIDs(parts), fmt.Sprintf("COPYUID 7 %s 1:%d", formatSet(chosen), len(chosen)); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}

func TestPartFitsIntoACommand(t *testing.T) {
	var list originals
	for i := range uint32(2 * maxRanges) {
		list = append(list, original{seq: 2 * i, uid: 2 * i})
	}
	if n := len(list.part(math.MaxInt64)); n != maxRanges {
		t.Errorf("a part has %d ranges", n)
	}
}

const bulkMessages = 1000

// bulkRig copies alice's inbox to a shared mailbox on the synchronous b2.
type bulkRig struct {
	replica
	source, target *stub
	rig            *rig
}

// startBulk calls fault while the second part waits for the replica.
func startBulk(t *testing.T, verb string, fault func(*bulkRig)) (*bulkRig, *dialogue) {
	b := &bulkRig{replica: replica{of: "b2"}}
	b.on.Store(true)
	b.duringTheBarrier = func() {
		if b.confirmations.Load() == 2 {
			fault(b)
		}
	}
	r := rigOptions{config: []func(*Config){func(c *Config) { c.Replication = &b.replica }}}.make(t)
	b.rig, b.source, b.target = r, r.stubs["b1"], r.stubs["b2"]
	b.target.add("bulk", "alice\tlrswite\t")

	d := r.login("A", "alice")
	d.send("a APPEND INBOX" + strings.Repeat(" {1+}\r\na", bulkMessages-b.source.count("user.alice")) + "\r\ns SELECT INBOX")
	d.until("s")
	d.send(fmt.Sprintf(`x %s 1:%d "Shared Folders/bulk"`, verb, bulkMessages))
	return b, d
}

func (b *bulkRig) copies() int { return b.target.count("bulk") }

func TestFailedBulkCopy(t *testing.T) {
	for name, c := range map[string]struct {
		fault    func(*bulkRig)
		response string
		kept     bool
	}{
		"refused":     {func(b *bulkRig) { b.admit = errors.New("no replica") }, "x " + errNoReplica.Error(), false},
		"unconfirmed": {func(b *bulkRig) { b.confirm = context.DeadlineExceeded }, "* BYE [UNAVAILABLE] The last command was not confirmed ...", false},
		"an original is gone": {func(b *bulkRig) {
			b.silenceNoops()
			b.source.mu.Lock()
			defer b.source.mu.Unlock()
			inbox := b.source.boxes["user.alice"]
			inbox.list, b.admit = inbox.list[1:], errors.New("no replica")
		}, "* BYE [UNAVAILABLE] The last command may have copied ...", true},
		"another mailbox has the name": {func(b *bulkRig) {
			b.admit = errors.New("no replica")
			b.target.fail("SELECT", `* OK [UIDVALIDITY 987654] Ok\nTAG OK done`)
		}, "* BYE [UNAVAILABLE] The last command may have copied ...", true},
	} {
		t.Run(name, func(t *testing.T) {
			b, d := startBulk(t, "COPY", c.fault)
			d.expect(c.response)
			if n := b.copies(); (n > 0) != c.kept {
				t.Errorf("%s%d copies are left", safety.If(c.kept), n)
			}
		})
	}
}

func TestFailedBulkMoveReportsWhatItHasMoved(t *testing.T) {
	b, d := startBulk(t, "MOVE", func(b *bulkRig) { b.admit = errors.New("no replica") })
	d.expect("* OK [COPYUID ...")
	for range b.copies() {
		d.expect("* 1 EXPUNGE")
	}
	d.expect("x " + errNoReplica.Error())
	if left := b.source.count("user.alice"); left+b.copies() != bulkMessages {
		t.Errorf(safety.Violation+"%d originals and %d copies", left, b.copies())
	}
}

func TestUnconfirmedPartKeepsItsOriginals(t *testing.T) {
	left := make(chan int, 1)
	b, d := startBulk(t, "MOVE", func(b *bulkRig) {
		b.confirm = context.DeadlineExceeded
		left <- b.source.count("user.alice")
	})
	d.expect("* BYE [UNAVAILABLE] ...")
	if n := b.source.count("user.alice"); n != <-left || n+b.copies() <= bulkMessages {
		t.Errorf(safety.Violation+"%d originals and %d copies", n, b.copies())
	}
}

func (b *bulkRig) refuseNextPart() { b.target.fail("APPEND", "TAG NO [OVERQUOTA] full") }

func TestUndoKeepsOnlyCopiesOfDeletedOriginals(t *testing.T) {
	b, d := startBulk(t, "COPY", func(b *bulkRig) {
		b.admit = errors.New("no replica")
		b.silenceNoops()
		deleted := []string{`\Deleted`}
		b.target.change(func(s *stub) { s.boxes["bulk"].list[2].flags = deleted }) // as if it had been copied with the flag
		b.source.change(func(s *stub) {
			inbox := s.boxes["user.alice"]
			inbox.list[1].flags, inbox.list[2].flags = deleted, deleted
			inbox.list = inbox.list[1:]
		})
	})
	d.expect("* BYE [UNAVAILABLE] The last command may have copied ...")
	b.target.change(func(s *stub) {
		if left := s.boxes["bulk"].list; len(left) != 2 || left[1].uid != 2 {
			t.Errorf("%s%d copies are left, want the first two", safety.If(len(left) <= 2), len(left))
		}
	})
}

func TestUndoWaitsForTheReplica(t *testing.T) {
	b, d := startBulk(t, "COPY", (*bulkRig).refuseNextPart)
	d.expect("x NO [OVERQUOTA] ...")
	if n := b.confirmations.Load(); n != 3 || b.copies() != 0 {
		t.Errorf("%d confirmations for two parts and the undo; %d copies are left", n, b.copies())
	}
}

func (b *bulkRig) failClientWrites() {
	out := &b.rig.connsAt("b1")[0].s.out
	out.Lock()
	defer out.Unlock()
	out.err = errors.New("broken pipe")
}

func TestUndoNeedsNoClient(t *testing.T) {
	b, _ := startBulk(t, "COPY", func(b *bulkRig) {
		b.refuseNextPart()
		b.source.fail("NOOP", `* 1 FETCH (FLAGS (\Seen))\nTAG OK done`)
		b.failClientWrites()
	})
	eventually(t, "the COPY is undone", func() bool { return b.confirmations.Load() == 3 && b.copies() == 0 })
}

func TestMoveBeginsNoPartWithoutItsClient(t *testing.T) {
	b := &bulkCopy{s: &session{}}
	b.s.out.err = errors.New("broken pipe")
	if err := b.movePart("1:10"); !errors.Is(err, errClient) {
		t.Errorf("got %v", err)
	}
}

// silenceNoops keeps the stub from reporting an expunged message with EXISTS.
func (b *bulkRig) silenceNoops() {
	for range bulkMessages / undoBatch {
		b.source.fail("NOOP", "TAG OK done")
	}
}
