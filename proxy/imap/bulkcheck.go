package imap

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/mbox"
)

// A COPY in parts cannot be undone, so these checks find a refusal before the first part.

const (
	// dryRunPart is the cost (package bulk) of the messages that the destination stages at once.
	dryRunPart = 64 << 20
	// unpacedFor is how long a destination stays in partialCopies.
	unpacedFor = 24 * time.Hour
)

// fitsQuota reports whether the destination is known to have quota for all messages.
//
// Cyrus: GETQUOTAROOT needs the right r, and does not renumber the selected mailbox (imapd.c, cmd_getquotaroot).
func (b *bulkCopy) fitsQuota() (bool, error) {
	fits := true
	x := &exchange{all: !b.across, take: func(line []byte) bool {
		if bytes.HasPrefix(line, []byte("* QUOTA ")) {
			fits = fits && b.list.fit(string(line))
		}
		return bytes.HasPrefix(line, []byte("* QUOTA"))
	}}
	err := b.dst.do(x, func(tag string) []byte { return append(appendName([]byte(tag+" GETQUOTAROOT"), b.ext), "\r\n"...) })
	return err == nil && x.succeeded() && fits, err
}

// fit takes a QUOTA response (RFC 9208 section 4.2.1). It adds a tenth, for mail that arrives during the COPY.
func (list originals) fit(response string) bool {
	var size int64
	for _, m := range list {
		size += int64(m.size)
	}
	needed := map[string]int64{"STORAGE": size/1024 + 2, "MESSAGE": int64(len(list))} // size and usage are both rounded down

	resources, _, _ := strings.Cut(response[strings.LastIndexByte(response, '(')+1:], ")")
	for words := range slices.Chunk(strings.Fields(resources), 3) {
		if len(words) != 3 {
			return false
		}
		if n, free := needed[words[0]], number(words[2])-number(words[1]); n > 0 && n+n/10 > free {
			return false
		}
	}
	return true
}

// dryRun has another server check all messages without storing any. APPEND refuses some that LMTP accepts.
func (b *bulkCopy) dryRun() error {
	server := b.to.Location.Server()
	for done := 0; done < len(b.list); {
		part := b.list[done:].part(dryRunPart)
		t := &transfer{s: b.s, src: b.src, to: b.ext, toName: b.to.Name, dryRun: true}
		if err := t.survey("UID FETCH " + part.uidSet()); err != nil {
			return err
		}
		if err := t.copyTo(server); err != nil {
			return err
		}
		if b.isAwaited() {
			return errInterrupted
		}

		done += len(part)
		b.reportProgress(done, "checked")
	}
	return b.s.admitWrite(server)
}

// partialCopies lists the destinations in which a COPY has stopped between parts. Its retry is one command: a cause that no check
// finds, such as an unreadable message file, would otherwise add duplicates each time.
type partialCopies struct {
	mu sync.Mutex
	at map[mbox.Name]time.Time
}

func (p *partialCopies) add(name mbox.Name) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at == nil {
		p.at = map[mbox.Name]time.Time{}
	}

	maps.DeleteFunc(p.at, func(_ mbox.Name, at time.Time) bool { return time.Since(at) >= unpacedFor })
	p.at[name] = time.Now()
}

func (p *partialCopies) has(name mbox.Name) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.at[name]) < unpacedFor
}
