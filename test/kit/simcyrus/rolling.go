package simcyrus

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/internal/mbox"
)

// idleSleep is how long sync_client sleeps if it finds no log (sync_client.c, do_daemon_work).
const idleSleep = 100 * time.Millisecond

// connectReplica retries until it has logged in (sync_client.c, replica_connect, and sync_support.c, sync_connect).
func (p *process) connectReplica() *replica {
	for {
		r, err := p.loginAtReplica()
		if err == nil {
			return r
		}
		p.logf("cannot connect: " + err.Error())
		p.sleep(p.seconds("sync_reconnect_maxwait", "15"))
	}
}

func (p *process) loginAtReplica() (*replica, error) {
	host := p.option("sync_host", "")
	s, err := p.connect(host, p.option("sync_port", "2005"))
	if err != nil {
		return nil, err
	}

	r := &replica{stream: s, host: host, uploaded: map[string]bool{}}
	for line := ""; !strings.HasPrefix(line, "* OK") && err == nil; {
		line, err = r.readLine()
	}
	if err == nil {
		_, err = r.exchange("AUTHENTICATE PLAIN " + encodePlain(p.option("sync_authname", ""), p.option("sync_password", "")))
	}
	if err != nil {
		r.close()
		return nil, err
	}

	r.timeout = p.seconds("sync_timeout", "1800")
	_ = r.apply("CAPABILITIES (SIEVE-MAILBOX)") // sync_connect ignores the result
	return r, nil
}

// roll is sync_client -R. After a failure it pings the server, and begins again with the same file (sync_client.c, do_daemon).
func (p *process) roll() {
	for {
		r := p.connectReplica()
		err := r.followLog()
		p.logf("processing the sync log: " + err.Error())

		_, _ = r.exchange("NOOP") // either result leads to a new connection, by a restart of the daemon if need be
		r.send("EXIT")
		r.close()
		p.sleep(idleSleep)
	}
}

// followLog renames the log to log-run, unless that exists (sync_log.c, sync_log_reader_begin).
func (r *replica) followLog() error {
	for p := r.p; ; {
		d := p.disk
		if d.logUnwritable || len(d.syncRun)+len(d.syncLog) == 0 {
			p.sleep(idleSleep)
			continue
		}
		if len(d.syncRun) == 0 {
			d.syncRun, d.syncLog = d.syncLog, nil
		}

		if err := r.processLog(p.readLog(d.syncRun)); err != nil {
			return err
		}
		d.syncRun = nil
	}
}

// work is what a log file asks for.
type work struct {
	mailboxes      map[mbox.UserID][]mbox.Name
	subscriptions  []logEntry
	unmailboxes    []mbox.Name
	users, unusers []mbox.UserID
	serverNotes    bool
}

func appendNew[T comparable](list []T, items ...T) []T {
	for _, item := range items {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// readLog is the first half of sync_support.c, sync_do_reader.
func (p *process) readLog(log []logEntry) work {
	w := work{mailboxes: map[mbox.UserID][]mbox.Name{}}
	for _, e := range log {
		switch e.kind {
		case "MAILBOX":
			w.mailboxes[p.owner(e.name)] = appendNew(w.mailboxes[p.owner(e.name)], e.name)
		case "RENAME":
			for _, user := range []mbox.UserID{p.owner(e.name), p.owner(e.other)} {
				w.mailboxes[user] = appendNew(w.mailboxes[user], e.name, e.other)
			}
		case "UNMAILBOX":
			w.unmailboxes = appendNew(w.unmailboxes, e.name)
		case "SUB":
			w.subscriptions = appendNew(w.subscriptions, e)
		case "USER":
			w.users = appendNew(w.users, e.user)
		case "UNUSER":
			w.unusers = appendNew(w.unusers, e.user)
		case "ANNOTATION":
			w.serverNotes = true
		}
	}

	w.subscriptions = slices.DeleteFunc(w.subscriptions, func(e logEntry) bool {
		return slices.Contains(w.users, e.user) || slices.Contains(w.unusers, e.user)
	})
	w.users = slices.DeleteFunc(w.users, func(user mbox.UserID) bool { return slices.Contains(w.unusers, user) })
	return w
}

// processLog is its second half. A user's mailbox that fails is retried with the whole user.
func (r *replica) processLog(w work) error {
	var err error
	for user := range maps.Keys(w.mailboxes) { // in the order of a hash table, and only the last result counts
		err = r.syncMailboxes(user, r.p.withFormerNames(w.mailboxes[user]))
		if err != nil && user != "" {
			w.users, err = appendNew(w.users, user), nil
		}
		if err == nil {
			err = r.restart()
		}
	}
	if err != nil {
		return err
	}

	if w.serverNotes {
		_ = r.syncServerNotes() // Cyrus ignores the result for the server's annotations
	}
	for _, e := range w.subscriptions {
		if err := r.syncSubscription(e.user, e.name); err != nil {
			return err
		}
	}
	return r.processRemovals(w)
}

func (r *replica) processRemovals(w work) error {
	p := r.p
	for _, name := range w.unmailboxes { // do_unmailbox needs a tombstone
		_, _, err := p.open(name, false)
		if err = ignoreMissing(err); err == nil && p.disk.entries[name].kind == tombstone {
			err = r.deleteFolder(name)
		}
		if err != nil {
			return err
		}
	}

	for _, user := range w.users {
		if err := r.syncUser(user); err != nil {
			return err
		}
		if err := r.restart(); err != nil {
			return err
		}
	}

	for _, user := range w.unusers { // do_unuser, which ignores -L
		_, _, err := p.open(p.cfg.Namespace.Inbox(user), false)
		if errors.Is(err, errNonexistent) {
			err = ignoreMissing(r.apply("UNUSER " + r.quote(string(user))))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withFormerNames follows split_user_mailboxes.
func (p *process) withFormerNames(logged []mbox.Name) (names []mbox.Name) {
	for _, name := range logged {
		names = appendNew(appendNew(names, name), p.disk.ids[p.disk.entries[name].id].history...)
	}
	return names
}
