package simcyrus

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"murder/internal/mbox"
)

var tools = map[string]func(*process) error{
	"ctl_mboxlist -m":           (*process).push,
	"sync_client -L -A":         (*process).syncAll,
	"cyr_expire -E 0 -D 0 -X 0": (*process).expire,
	"reconstruct":               (*process).reconstruct,
}

// Run runs one of Cyrus's programs, and kills it after a time.
func (s *Server) Run(limit time.Duration, name string, args ...string) error {
	command := strings.Join(append([]string{name}, args...), " ")
	result := errors.New("it was killed")

	s.mu.Lock()
	p := s.spawn(name, func(p *process) {
		if tool := tools[command]; tool != nil {
			result = tool(p)
		} else {
			result = p.notModelled(command)
		}
	})
	s.mu.Unlock()

	select {
	case <-p.done:
	case <-time.After(limit):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.kill()
	if result != nil {
		return fmt.Errorf("%s: %w", command, result)
	}
	return nil
}

// Replicate starts sync_client -R -L.
func (s *Server) Replicate() (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.spawn("sync_client", (*process).roll)
	return func() { s.onDisk(func(*disk) { p.kill() }) }
}

// syncAll follows sync_client.c, cb_allmbox. It stops at the first failure.
func (p *process) syncAll() error {
	r := p.connectReplica()
	for _, e := range p.entries(func(e entry) bool { return e.kind == present }) {
		var err error
		if p.owner(e.name) == "" {
			err = r.syncMailboxes("", []mbox.Name{e.name})
		} else if e.name.IsInbox() {
			err = r.syncUser(p.owner(e.name))
		}
		if err != nil {
			return err
		}
	}
	r.send("EXIT")
	r.close()
	return nil
}

// expire follows cyr_expire.c, do_expunge and do_delete, with no retention.
func (p *process) expire() error {
	all := p.entries(func(e entry) bool { return e.kind == present })
	for _, e := range all {
		if _, m, err := p.open(e.name, true); err == nil && len(m.live()) < len(m.records) {
			m.purge()
			p.logMailbox(e.name)
		}
	}

	for _, e := range all {
		stamp, err := strconv.ParseInt(string(e.name[strings.LastIndexByte(string(e.name), '.')+1:]), 16, 64)
		if p.isDeleted(e.name) && err == nil && stamp <= time.Now().Unix() {
			unlock := p.lockOwner(e.name)
			_ = p.remove(e.name, change{}) // Cyrus continues with the next
			unlock()
		}
	}
	clear(p.disk.delivered)
	return nil
}

// reconstruct gives a mailbox without a directory an empty one, and a new UIDVALIDITY (mailbox.c, mailbox_reconstruct_create).
func (p *process) reconstruct() error {
	for _, e := range p.entries(func(e entry) bool { return e.kind == present && p.disk.directories[e.id] == nil }) {
		e.validity = uint32(time.Now().Unix())
		p.disk.directories[e.id] = &mailbox{files: map[uint32]string{}, validity: e.validity, modseq: 1}
		p.update(e)
		p.logMailbox(e.name)
	}
	return nil
}
