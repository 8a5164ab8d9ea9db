package imap

import (
	"bytes"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// A listing with RETURN (STATUS) sends its pattern to a backend as one LIST, which also returns the special uses. That is several
// times faster than one STATUS per mailbox. Whatever the response lacks is still requested with STATUS.
//
// Cyrus: LIST reads all mailboxes of the server unless reverseacls is set, and matches each against every pattern (mboxlist.c,
// mboxlist_do_find and find_p). A list of names would therefore cost the product of both. LIST (SUBSCRIBED) reads only the
// subscriptions.

const (
	// scannedPerStatus is how many mailboxes Cyrus scans in the time that LIST saves on one STATUS.
	scannedPerStatus = 30
	// maxReported bounds the memory of a report.
	maxReported = 50_000
)

// report is a backend's response to that LIST.
type report struct {
	index       uint64 // of the map, before the request
	uses        map[mbox.Extern]string
	status, ids map[mbox.Extern][]byte // whole lines; see splitID
}

// forwardable reports whether a pattern is a prefix and "*".
//
// Cyrus: a pattern becomes a regular expression, in which "{" and "|" are not escaped (lib/glob.c, glob_init). For "%", 3.2 and
// 3.4 can list a parent a second time, with its child's status (imapd.c, list_cb and perform_output).
func forwardable(pattern string) bool {
	prefix, ok := strings.CutSuffix(pattern, "*")
	return ok && !strings.ContainsAny(prefix, "*%{|")
}

// requestReports sends LIST to the backends of the waiting lines, once each, as soon as it is the faster way.
func (o *lister) requestReports() {
	if o.l.status == "" || o.l.forward == "" || o.l.onlyUse || o.s.admin {
		return
	}
	if o.reports == nil {
		o.reports, o.counts, o.sizes = map[mbox.Server]*report{}, map[mbox.Server]int{}, o.s.srv.follow.population()
	}

	for _, item := range o.wait {
		server := item.entry.Location.Server()
		if o.reports[server] != nil || o.down[server] || !o.s.settled(item.entry) {
			continue
		}
		if o.counts[server]++; !o.listPays(item.entry) {
			continue
		}
		if err := o.requestReport(server); err != nil && !o.s.left(item.entry.Name, server) {
			o.failed(item.entry, err)
		}
	}
}

// listPays reports whether LIST at the backend of e is faster than STATUS for the mailboxes counted so far.
func (o *lister) listPays(e mbox.Entry) bool {
	s, server := o.s, e.Location.Server()
	if o.l.onlySub {
		// No other backend has the subscriptions. With IMAP4rev2, listing them can crash Cyrus (see subscriptionsAside).
		return s.isHome(server) && s.enabled&imap4rev2 == 0
	}
	scansAnyway := o.l.forward == "*" && s.view.Owns(e.Name) && (o.l.use || s.cfg.SpecialUse) && !s.special.current(e)
	return scansAnyway || o.counts[server]*scannedPerStatus >= o.sizes[server]
}

// requestReport fails only if the backend does. A refusal leaves the report empty.
func (o *lister) requestReport(server mbox.Server) (err error) {
	o.reports[server] = &report{}
	r := &report{index: o.s.cfg.Directory.View().Index(), uses: map[mbox.Extern]string{}}
	status, id := splitID(o.l.status)
	if r.status, err = o.listStatus(server, status, r.uses); r.status == nil {
		return err
	}
	if id != "" {
		r.ids, err = o.listStatus(server, id, r.uses)
	}

	o.reports[server] = r
	if o.l.forward == "*" && !o.l.onlySub {
		o.s.special.store(server, r.index, r.uses)
	}
	return err
}

// listStatus returns the STATUS responses to one LIST, or nil if that has not succeeded. It adds the special uses to uses.
func (o *lister) listStatus(server mbox.Server, items string, uses map[mbox.Extern]string) (map[mbox.Extern][]byte, error) {
	lines := map[mbox.Extern][]byte{}
	x := &exchange{stall: o.s.cfg.Limits.BackendReply, take: func(line []byte) bool {
		rest, ok := bytes.CutPrefix(line, []byte("* STATUS"))
		if !ok {
			return noteUses(uses, line)
		}
		if name, err := (&imapwire.Parser{Data: rest}).Arg(); err == nil && len(lines) < maxReported {
			lines[mbox.Extern(name)] = bytes.Clone(line)
		}
		return true
	}}

	verb := ` LIST ""`
	if o.l.onlySub {
		verb = ` LIST (SUBSCRIBED) ""`
	}
	err := o.s.ask(server, true, x, func(tag string) []byte {
		return append(appendName([]byte(tag+verb), o.l.forward), " RETURN (SPECIAL-USE STATUS "+items+")\r\n"...)
	})
	if err != nil || !x.succeeded() {
		return nil, err
	}
	return lines, nil
}

// settled reports whether a mailbox can be read where e says.
func (s *session) settled(e mbox.Entry) bool {
	return e.State == mbox.Active && !s.displaced(e) && !locate.OwnerInDoubt(s.cfg.Directory.View(), e.Name)
}

// reportOn returns the report of a mailbox's backend, or an empty one if a move may have overtaken it.
func (o *lister) reportOn(e mbox.Entry) report {
	if r := o.reports[e.Location.Server()]; r != nil && e.Index <= r.index && o.s.settled(e) {
		return *r
	}
	return report{}
}

// reportedStatus returns the responses to both parts of STATUS (see splitID), or nil for one that must be requested.
//
// Cyrus: unlike STATUS, LIST does not refresh the selected mailbox first, and 3.6 does not check the right to read (imapd.c,
// cmd_status and list_response). A group that the frontend does not know may lack that right.
func (o *lister) reportedStatus(item listed) (status, id []byte) {
	e := item.entry
	if o.reports == nil || e.Name == o.s.sel.name || !o.s.rights(e).Has(mbox.Read) || strings.Contains(string(e.ACL), "-group:") {
		return nil, nil
	}
	r := o.reportOn(e)
	return r.status[item.ext], r.ids[item.ext]
}
