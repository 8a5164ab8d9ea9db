package imap

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"murder/internal/mbox"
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
	fenced         atomic.Bool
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
	r := rigOptions{config: []func(*Config){func(c *Config) {
		c.Replication = &b.replica
		c.LastFence = func(server mbox.Server) (int64, bool) { return 0, server == b.of && b.fenced.Load() }
	}}}.make(t)
	b.rig, b.source, b.target = r, r.stubs["b1"], r.stubs["b2"]
	b.target.add("bulk", "alice\tlrswite\t")

	d := r.login("A", "alice")
	d.send("a APPEND INBOX" + strings.Repeat(" {1+}\r\na", bulkMessages-b.source.count("user.alice")) + "\r\ns SELECT INBOX")
	d.until("s")
	d.send(fmt.Sprintf(`x %s 1:%d "Shared Folders/bulk"`, verb, bulkMessages))
	return b, d
}

func (b *bulkRig) copies() int { return b.target.count("bulk") }

func TestDisturbedBulkCopy(t *testing.T) {
	const completed, partial = "x OK [COPYUID ...", "* BYE [UNAVAILABLE] The last command may have copied ..."
	for name, c := range map[string]struct {
		fault    func(*bulkRig)
		response string
	}{
		"new writes are refused":    {func(b *bulkRig) { b.admit = errors.New("no replica") }, completed},
		"unconfirmed":               {func(b *bulkRig) { b.confirm = context.DeadlineExceeded }, "* BYE [UNAVAILABLE] The last command was not confirmed ..."},
		"a move evicts the session": {func(b *bulkRig) { b.rig.connsAt("b1")[0].s.cutForMove() }, completed},
		"fenced":                    {func(b *bulkRig) { b.fenced.Store(true) }, partial},
		"a part is refused":         {func(b *bulkRig) { b.target.fail("APPEND", "TAG NO [OVERQUOTA] full") }, partial},
	} {
		t.Run(name, func(t *testing.T) {
			visible := make(chan int, 1)
			b, d := startBulk(t, "COPY", func(b *bulkRig) {
				visible <- b.copies()
				c.fault(b)
			})
			d.expect(c.response)

			want := bulkMessages
			if c.response == partial {
				want = <-visible
			}
			if n := b.copies(); n != want {
				t.Errorf("%s%d copies, want %d", safety.If(n < want), n, want)
			}
		})
	}
}

func TestCopyFitsQuota(t *testing.T) {
	list := slices.Repeat(originals{{size: 10 << 10}}, 100)
	for response, want := range map[string]bool{
		`"" ()`: true,
		`"a (b)" (STORAGE 800 2000 MESSAGE 5 115 MAILBOX 9 3)`: true,
		`INBOX (STORAGE 950 2000)`:                             false,
		`INBOX (STORAGE 0 2000 MESSAGE 6 115)`:                 false,
		`INBOX (STORAGE 0)`:                                    false,
	} {
		if got := list.fit("* QUOTA " + response + "\r\n"); got != want {
			t.Errorf("%s: got %v", response, got)
		}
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

func (b *bulkRig) failClientWrites() {
	out := &b.rig.connsAt("b1")[0].s.out
	out.Lock()
	defer out.Unlock()
	out.err = errors.New("broken pipe")
}

func TestBulkCopyNeedsNoClient(t *testing.T) {
	b, _ := startBulk(t, "COPY", (*bulkRig).failClientWrites)
	eventually(t, "the COPY has finished", func() bool { return b.copies() == bulkMessages })
}

func TestMoveBeginsNoPartWithoutItsClient(t *testing.T) {
	b := &bulkCopy{s: &session{}}
	b.s.out.err = errors.New("broken pipe")
	if err := b.movePart("1:10"); !errors.Is(err, errClient) {
		t.Errorf("got %v", err)
	}
}
