package simcyrus

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// master is a connection to the MUPDATE server (mupdate-client.c).
type master struct {
	*stream
	tags int
}

var (
	errNoMaster      = errors.New("can not connect to mupdate server")
	errMasterRefuses = errors.New("mupdate server failure")
)

func (p *process) connectMaster() (*master, error) {
	host, port, err := net.SplitHostPort(p.option("mupdate_server", ""))
	if err != nil {
		host, port = p.option("mupdate_server", ""), "3905"
	}
	s, err := p.connect(host, port)
	if err != nil {
		return nil, errNoMaster
	}

	m := &master{stream: s}
	for line := ""; !strings.HasPrefix(line, "* OK") && err == nil; {
		line, err = m.readLine()
	}
	if err == nil {
		login := encodePlain(p.option("mupdate_authname", ""), p.option("mupdate_password", ""))
		_, err = m.run(mupdateCommand(`AUTHENTICATE "PLAIN"`, login))
	}
	if err != nil {
		m.close()
		return nil, errNoMaster
	}
	m.timeout = 0
	return m, nil
}

func mupdateCommand(verb string, args ...string) string {
	for _, arg := range args {
		verb += fmt.Sprintf(" {%d+}\r\n%s", len(arg), arg)
	}
	return verb
}

func reserve(name mbox.Name, at mbox.Location) string {
	return mupdateCommand("RESERVE", string(name), string(at))
}

func deactivate(name mbox.Name, at mbox.Location) string {
	return mupdateCommand("DEACTIVATE", string(name), string(at))
}

func activate(name mbox.Name, at mbox.Location, acl mbox.ACL) string {
	return mupdateCommand("ACTIVATE", string(name), string(at), string(acl))
}

func deleteRecord(name mbox.Name) string { return mupdateCommand("DELETE", string(name)) }

// run returns the records in the response (mupdate_scarf).
func (m *master) run(command string) (records []mbox.Entry, _ error) {
	m.tags++
	m.send(fmt.Sprintf("X%d %s", m.tags, command))
	for {
		line, err := m.readLine()
		if err != nil {
			return nil, errNoMaster
		}

		switch words := parse(line); words.at(1).upper() {
		case "MAILBOX", "RESERVE":
			records = append(records, mbox.Entry{Name: mbox.Name(words.at(2).text), Location: mbox.Location(words.at(3).text),
				ACL: mbox.ACL(words.at(4).text)})
		case "OK":
			return records, nil
		case "BYE":
			return nil, errNoMaster
		default:
			m.p.logf(fmt.Sprintf("MUPDATE refuses %q: %s", command, line))
			return nil, errMasterRefuses
		}
	}
}

func (m *master) logout() {
	m.send("Q01 LOGOUT")
	m.close()
}

// tellMaster sends commands on a new connection, until one fails.
func (p *process) tellMaster(commands ...string) error {
	m, err := p.connectMaster()
	if err != nil {
		return err
	}
	defer m.logout()

	for _, command := range commands {
		if _, err := m.run(command); err != nil {
			return err
		}
	}
	return nil
}

// push is ctl_mboxlist -m (ctl_mboxlist.c, do_pop_mupdate). It deletes the mailboxes that the map has elsewhere.
func (p *process) push() error {
	m, err := p.connectMaster()
	if err != nil {
		return err
	}
	listed, err := m.run(mupdateCommand("LIST", string(p.cfg.Name)+"!"))
	if err != nil {
		return err
	}

	var agreed []mbox.Entry
	for _, r := range slices.Backward(listed) {
		if p.disk.entries[r.Name].kind == present {
			agreed = slices.Insert(agreed, 0, r)
			continue
		}
		if _, err := m.run(deleteRecord(r.Name)); err != nil {
			return err
		}
	}

	var unflag, wipe []mbox.Name
	for _, e := range p.entries(func(e entry) bool { return e.kind == present }) {
		var head mbox.Entry // only the next record counts, so LIST must have the order of the database
		if len(agreed) > 0 && agreed[0].Name == e.name {
			head, agreed = agreed[0], agreed[1:]
		}

		elsewhere, err := p.pushEntry(m, e, head)
		switch {
		case err != nil:
			return err
		case elsewhere:
			wipe = append(wipe, e.name)
		case e.moving:
			unflag = append(unflag, e.name)
		}
	}

	for _, name := range slices.Backward(unflag) {
		e := p.disk.entries[name]
		e.moving = false
		p.update(e)
		if _, err := m.run(activate(name, p.location(), e.acl)); err != nil {
			return err
		}
	}
	for _, name := range slices.Backward(wipe) {
		unlock := p.lockOwner(name)
		err := p.removeAsConfigured(name, change{local: true, force: true})
		unlock()
		if err != nil {
			return err
		}
	}
	m.logout()
	return nil
}

// pushEntry follows pop_mupdate_cb. It ignores a refusal of ACTIVATE, and takes any failure of FIND for "not found".
func (p *process) pushEntry(m *master, e entry, listed mbox.Entry) (elsewhere bool, _ error) {
	if listed.Name == "" {
		found, _ := m.run(mupdateCommand("FIND", string(e.name)))
		if len(found) > 0 && found[0].Location == p.location() {
			return false, errors.New("mupdate said not us before it said us")
		}
		if len(found) > 0 {
			return true, nil
		}
	}
	if e.moving || listed.Location == p.location() && listed.ACL == e.acl {
		return false, nil
	}

	if _, err := m.run(activate(e.name, p.location(), e.acl)); errors.Is(err, errNoMaster) {
		return false, err
	}
	return false, nil
}
