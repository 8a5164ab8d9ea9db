package simcyrus

import (
	"fmt"
	"slices"
	"strconv"

	"murder/internal/mbox"
)

// transfer is an XFER of a user or a shared mailbox. Its methods follow the xfer_ functions of imapd.c.
type transfer struct {
	*session
	target *replica
	master *master
	user   mbox.UserID // empty for a shared mailbox
	items  []entry     // the inbox comes last
}

// xfer follows cmd_xfer.
func (s *session) xfer(words value) error {
	name := s.internal(words.at(1))
	e, err := s.lookup(name)
	switch {
	case !s.isAdmin():
		return errDenied
	case err != nil:
		return err
	}

	t := &transfer{session: s, user: s.owner(name), items: []entry{e}}
	if t.target, err = s.loginAtTarget(words.at(2).text); err != nil {
		return errUnavailable
	}
	defer t.target.close()
	if t.master, err = s.connectMaster(); err != nil {
		return err
	}
	defer func() { t.master.logout() }()

	what := fmt.Sprintf("MAILBOX %q", words.at(1).text)
	if t.user != "" {
		what = "USER " + string(t.user)
		defer s.lockOwner(name)()
	}
	if err := t.run(); err != nil {
		s.out.send(fmt.Sprintf("* NO %s (%v)", what, err))
		return t.end(err)
	}
	if t.user != "" {
		s.deleteUserData(t.user)
	}
	s.out.send("* OK " + what)
	return t.end(nil)
}

// end returns the status of XFER. After a user, the result of a RESTART replaces any failure.
func (t *transfer) end(err error) error {
	if t.user == "" {
		return err
	}
	return t.target.restart()
}

// announce follows xfer_mupdate, which retries once on a new connection.
func (t *transfer) announce(command string) error {
	if _, err := t.master.run(command); err == nil {
		return nil
	}

	t.master.logout()
	master, err := t.connectMaster()
	if err != nil {
		return err
	}
	t.master = master
	_, err = master.run(command)
	return err
}

func (p *process) loginAtTarget(server string) (*replica, error) {
	s, err := p.connect(server, strconv.Itoa(IMAPPort))
	if err != nil {
		return nil, err
	}

	r := &replica{stream: s, host: server, overIMAP: true, uploaded: map[string]bool{}}
	if _, err := r.exchange("AUTHENTICATE PLAIN " + encodePlain(Admin, p.cfg.Password)); err != nil {
		r.close()
		return nil, err
	}
	r.timeout = 0
	return r, r.apply("CAPABILITIES (SIEVE-MAILBOX)")
}

// run follows do_xfer.
func (t *transfer) run() error {
	if err := t.copyAhead(); err != nil {
		return err
	}

	for i, e := range t.items {
		if err := t.announce(deactivate(e.name, t.location())); err != nil {
			t.recover(t.items[:i])
			return err
		}
	}
	if err := t.copyFinally(); err != nil {
		t.recover(t.items)
		return err
	}

	// xfer_delete stores the tombstone first, so the deletion cannot open the mailbox, and its files stay.
	for _, e := range t.items {
		t.update(entry{name: e.name, kind: tombstone, id: e.id, acl: e.acl})
	}
	for _, e := range t.items {
		_, _ = t.target.exchange("MUPDATEPUSH " + t.external(e.name)) // xfer_reactivate only logs a failure
	}
	return nil
}

// copyAhead follows xfer_initialsync.
func (t *transfer) copyAhead() error {
	if t.user == "" {
		return t.target.syncMailboxes("", namesOf(t.items))
	}

	for range 2 {
		if err := t.target.syncUser(t.user); err != nil {
			return err
		}
	}
	t.items = t.userTree(t.user, present)
	slices.Reverse(t.items)
	return nil
}

// copyFinally follows xfer_finalsync, which deletes the target's other folders of the user even without a tombstone.
func (t *transfer) copyFinally() error {
	query := "USER " + t.target.quote(string(t.user))
	if t.user == "" {
		query = "MAILBOXES " + t.target.quoteAll(namesOf(t.items))
	}
	remote, err := t.target.get(query)
	if err != nil {
		return err
	}

	for _, e := range t.items {
		if err := t.copyMailbox(e.name, remote); err != nil {
			return err
		}
	}
	for _, theirs := range remote.folders {
		if slices.ContainsFunc(t.items, func(e entry) bool { return e.id == theirs.id }) {
			continue
		}
		if err := t.target.deleteFolder(theirs.name); err != nil {
			return err
		}
	}
	return t.target.syncSubscriptions(t.user, remote.subscriptions)
}

// copyMailbox follows sync_mailbox.
func (t *transfer) copyMailbox(name mbox.Name, remote remoteState) error {
	e, _, err := t.open(name, true)
	if err != nil {
		return err
	}
	e.moving = true
	stored := e
	stored.modseq = 0 // xfer_finalsync does not copy it, so a reconciliation fails in replicateACL
	t.update(stored)

	theirs := remote.withID(e.id)
	if theirs != nil && theirs.name != name {
		return errAgain
	}
	if err := t.target.reserve([]entry{e}, remote); err != nil {
		return err
	}
	return t.target.updateMailbox(e, theirs)
}

// recover follows xfer_recover.
func (t *transfer) recover(items []entry) {
	for _, e := range items {
		t.update(e)
		_ = t.announce(activate(e.name, t.location(), e.acl)) // Cyrus only logs a failure
	}
}
