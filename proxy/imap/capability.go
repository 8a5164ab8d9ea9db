package imap

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// own are the capabilities that are ours alone, whatever the backends can do.
const own = "IMAP4rev1 LITERAL+ ID ENABLE"

// ownLoggedIn are those of them that concern a user. CHILDREN, LIST-EXTENDED and LIST-MYRIGHTS come
// from the map; IDLE is polled where a backend lacks it; STATUS in LIST is asked one by one there.
const ownLoggedIn = "NAMESPACE CHILDREN UNSELECT IDLE LIST-EXTENDED LIST-STATUS LIST-MYRIGHTS ACL RIGHTS=kxten UNAUTHENTICATE"

// shared are capabilities that every backend must have before any client hears of them. A name that
// ends in "=" or "*" stands for all with that beginning.
//
// Never passed on are, by not being here: what belongs to one server's own connections and neighbours
// (MUPDATE=, X-REPLICATION, STARTTLS, AUTH=), what would give a backend's address away (URLAUTH,
// referrals, XAPPLEPUSHSERVICE, JMAPACCESS), and what this frontend would have to take part in and
// does not (NOTIFY, and UIDONLY, whose answers copies between servers do not read).
var shared = strings.Fields(`
	IMAP4REV2 UIDPLUS MOVE REPLACE MULTIAPPEND BINARY CATENATE URL-PARTIAL SPECIAL-USE CREATE-SPECIAL-USE XLIST
	CONDSTORE QRESYNC UIDBATCHES PARTIAL PREVIEW PREVIEW=* SAVEDATE OBJECTID STATUS=SIZE SAVELIMIT=
	ESEARCH SEARCHRES SORT SORT=* ESORT THREAD=* WITHIN SEARCH=* CONTEXT=*
	METADATA QUOTA QUOTASET QUOTA=* X-QUOTA=* UTF8=ACCEPT INPROGRESS ANNOTATE-EXPERIMENT-1
	APPENDLIMIT= MESSAGELIMIT=`)

func isShared(name string) bool {
	for _, s := range shared {
		if prefix, ok := strings.CutSuffix(s, "*"); ok && strings.HasPrefix(name, prefix) {
			return true
		}
		if s == name || strings.HasSuffix(s, "=") && strings.HasPrefix(name, s) {
			return true
		}
	}
	return false
}

// capTable knows what each backend could do when last seen. A backend that is down keeps its row.
type capTable struct {
	suppress  []string
	maxAppend int64 // octets that clients may append, 0 for what the backends allow
	cache     imapclient.Cache
	mu        sync.RWMutex
	servers   map[mbox.Server]imapclient.Caps
	offer     offer
	differ    bool // the backends have different limits for messages
}

// appendLimit begins the capability that is a promise about the size of messages (RFC 7889).
const appendLimit = "APPENDLIMIT="

// capped is an APPENDLIMIT that does not go beyond our own.
func (t *capTable) capped(name string) string {
	if value, ok := strings.CutPrefix(name, appendLimit); ok && t.maxAppend > 0 {
		return appendLimit + strconv.FormatInt(min(number(value), t.maxAppend), 10)
	}
	return name
}

func newCapTable(suppress []string, maxAppend int64) *capTable {
	t := &capTable{suppress: suppress, maxAppend: maxAppend, servers: make(map[mbox.Server]imapclient.Caps)}
	t.offer = t.offerOf(nil)
	return t
}

// learn notes what a backend offers a user who is logged in.
func (t *capTable) learn(server mbox.Server, caps imapclient.Caps) {
	t.mu.Lock()
	defer t.mu.Unlock()
	known, ok := t.servers[server]
	t.servers[server] = caps
	if !ok || !maps.Equal(known, caps) {
		t.offer = t.offerOf(t.intersect())
	}
}

// keep drops the backends that are no longer part of the Murder.
func (t *capTable) keep(servers []mbox.Server) {
	t.mu.Lock()
	defer t.mu.Unlock()
	known := len(t.servers)
	gone := func(server mbox.Server) bool { return !slices.Contains(servers, server) }
	maps.DeleteFunc(t.servers, func(server mbox.Server, _ imapclient.Caps) bool { return gone(server) })
	t.cache.Keep(servers)
	if len(t.servers) != known {
		t.offer = t.offerOf(t.intersect())
	}
}

func (t *capTable) of(server mbox.Server) imapclient.Caps {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.servers[server]
}

// offered returns what clients are told now.
func (t *capTable) offered() offer {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.offer
}

// intersect returns what all known backends have in common and clients may know; t.mu is held.
func (t *capTable) intersect() imapclient.Caps {
	var common imapclient.Caps
	sizes := make(imapclient.Caps)
	for _, caps := range t.servers {
		next := make(imapclient.Caps)
		for name := range caps {
			if name = t.capped(name); strings.HasPrefix(name, appendLimit) {
				sizes[name] = struct{}{}
			}
			key, value, limit := strings.Cut(name, "=")
			limit = limit && strings.HasSuffix(key, "LIMIT") && key+"=" != appendLimit
			switch {
			case !isShared(name):
			case limit: // the smallest counts
				if common == nil {
					next[name] = struct{}{}
				} else if other, ok := limitIn(common, key); ok {
					next[key+"="+strconv.FormatInt(min(other, number(value)), 10)] = struct{}{}
				}
			case common == nil || common.Has(name):
				next[name] = struct{}{}
			}
		}
		common = next
	}
	t.differ = len(sizes) > 1
	return common
}

// limitIn returns the value of a capability such as APPENDLIMIT=n.
func limitIn(c imapclient.Caps, key string) (int64, bool) {
	for name := range c {
		if k, v, ok := strings.Cut(name, "="); ok && k == key {
			return number(v), true
		}
	}
	return 0, false
}

func number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// offer is what clients are told at login.
type offer struct {
	imapclient.Caps        // what all known backends have in common
	text            string // the whole list
}

// ownWith is own, with IMAP4rev2 if all backends have it. Clients look for that in the greeting.
func ownWith(common imapclient.Caps) string {
	if common.Has("IMAP4REV2") {
		return strings.Replace(own, "IMAP4rev1", "IMAP4rev1 IMAP4rev2", 1)
	}
	return own
}

// offerOf puts together the list for a client who is logged in.
func (t *capTable) offerOf(common imapclient.Caps) offer {
	list := append(strings.Fields(ownWith(common)+" "+ownLoggedIn), "COMPRESS=DEFLATE")
	from := len(list)
	for _, row := range synthesised {
		if common.Has(row.of) && !common.Has(row.name) {
			list = append(list, row.name)
		}
	}
	for name := range common {
		if name != "IMAP4REV2" {
			list = append(list, name)
		}
	}
	slices.Sort(list[from:])
	return offer{common, t.shown(list)}
}

// synthesised are capabilities that we make of others which all backends have.
var synthesised = [...]struct{ name, of string }{
	{"LIST-METADATA", "METADATA"},
	{"MULTISEARCH", "ESEARCH"},
	{"REPLACE", "UIDPLUS"},
}

// shown is a list without what the operator hides.
func (t *capTable) shown(list []string) string {
	list = slices.DeleteFunc(list, func(name string) bool { return slices.Contains(t.suppress, strings.ToUpper(name)) })
	return strings.Join(list, " ")
}

// capabilities returns the list for the session's present state. It asks nobody.
func (s *session) capabilities() string {
	switch {
	case s.deflated:
		return strings.Replace(s.promised.text, " COMPRESS=DEFLATE", "", 1)
	case s.phase != fresh:
		return s.promised.text
	}
	return s.loginCapabilities(ownWith(s.srv.caps.offered().Caps))
}

// loginCapabilities returns base with the capabilities that concern the login.
func (s *session) loginCapabilities(base string) string {
	list := strings.Fields(base)
	if s.cfg.TLS != nil && !s.secure() {
		list = append(list, "STARTTLS")
	}
	if !s.cfg.Auth.PlaintextAllowed(s.authConn()) {
		list = append(list, "LOGINDISABLED")
	}
	for _, mech := range s.cfg.Auth.Names(s.authConn()) {
		list = append(list, "AUTH="+mech)
	}
	return s.srv.caps.shown(append(list, "SASL-IR"))
}

// firstContact limits how long CAPABILITY waits for a backend if none has been seen since the start.
const firstContact = 2 * time.Second

// capability executes CAPABILITY. Before login it lists what a user will be offered, as Cyrus does, because
// Cyrus::IMAP::Admin (cyradm) and Python's imaplib do not request the list again. The greeting stays short.
func (s *session) capability(c *command) error {
	list := s.capabilities()
	if s.phase == fresh {
		ctx, cancel := context.WithTimeout(s.ctx, firstContact)
		defer cancel()
		_ = s.srv.acquaint(ctx, "") // without a backend, the list has only our own capabilities
		list = s.loginCapabilities(s.commonOffer().text)
	}
	if err := s.say("* CAPABILITY " + list + "\r\n"); err != nil {
		return err
	}
	return ok("Completed")
}

// commonOffer returns the capabilities that do not depend on the user.
func (s *session) commonOffer() offer {
	o := s.srv.caps.offered()
	if s.refer.offered {
		o.text = strings.TrimSpace(o.text + " " + s.srv.caps.shown([]string{"MAILBOX-REFERRALS"}))
	}
	return o
}
