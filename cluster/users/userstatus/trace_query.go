package userstatus

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
	"murder/internal/recent"
)

const (
	// maxTraced records fit into one frame between nodes, even if JSON escapes every byte.
	maxTraced = 250
	maxTerm   = 1000
)

func badTrace(format string, args ...any) error {
	return &admin.Error{Code: http.StatusBadRequest, Message: fmt.Sprintf(format, args...)}
}

func parseTraceQuery(v url.Values) (q admin.TraceQuery, err error) {
	term := func(name string) string { return strings.TrimSpace(v.Get(name)) }
	q = admin.TraceQuery{Any: term("any"), MessageID: term("message_id"), QueueID: term("queue_id"), From: term("from"), To: term("to"),
		Unprotected: term("unprotected")}

	q.Limit, err = strconv.Atoi(cmp.Or(term("limit"), "100"))
	if err != nil {
		return q, badTrace("the limit must be a number from 1 to %d", maxTraced)
	}

	for name, field := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		if term(name) == "" {
			continue
		}
		*field, err = time.Parse(time.RFC3339, term(name))
		if err == nil {
			_, err = field.MarshalJSON() // Parse accepts the offset +24:00, which cannot be sent to other nodes
		}
		if err != nil {
			return q, badTrace("%s must be a time such as 2026-03-01T14:30:00Z", name)
		}
	}
	return q, checkTraceQuery(q)
}

func checkTraceQuery(q admin.TraceQuery) error {
	switch longest := max(len(q.Any), len(q.MessageID), len(q.QueueID), len(q.From), len(q.To), len(q.Unprotected)); {
	case longest == 0:
		return badTrace("give a Message-ID, a queue ID, a sender or a recipient")
	case longest > maxTerm:
		return badTrace("a search term has %d bytes; the limit is %d", longest, maxTerm)
	case q.Limit < 1 || q.Limit > maxTraced:
		return badTrace("the limit must be a number from 1 to %d", maxTraced)
	case !q.Until.IsZero() && q.Until.Before(q.Since):
		return badTrace("until is earlier than since")
	}
	return nil
}

// term is a search term in the form in which records have it.
type term struct {
	text string
	user string // whom it names as a recipient
	// literal is the term as it was given, if that differs. A real ID can look like an excerpt from a log.
	literal string
}

// logLabel matches what precedes an ID in a header, and in the logs of Postfix, Sendmail (msgid) and Exim (id).
var logLabel = regexp.MustCompile(`(?i)^(?:[^<(]*\s)?(?:message-id[=:]|msgid=|id=|queued as )`)

// readTerm accepts what people paste: "Jane <jane@example.org>" from a mail client, and "message-id=..." or "4F2A1C0:" from a log.
func readTerm(given string) term {
	text := recent.CleanMessageID(logLabel.ReplaceAllString(strings.TrimRight(given, ":,"), ""))
	if bracketed := strings.Contains(given, "<"+text); !bracketed {
		text = strings.Trim(text, "? ") // Postfix logs the line break of a folded field as "?"
	}

	if text == "" || text == given {
		return term{text: given}
	}
	return term{text: text, literal: given}
}

// matcher applies a query to records.
type matcher struct {
	anyField, messageID, queueID, from, to term
	since, until                           time.Time
	unprotected                            string // a backend
	unprotectedFrom                        time.Time
}

func newMatcher(q admin.TraceQuery, recipient func(string) (mbox.UserID, bool)) *matcher {
	read := func(given string) term {
		t := readTerm(given)
		user, _ := recipient(t.text)
		t.user = string(user)
		return t
	}
	m := &matcher{anyField: read(q.Any), messageID: read(q.MessageID), queueID: read(q.QueueID), from: read(q.From), to: read(q.To),
		since: q.Since, until: q.Until, unprotected: q.Unprotected}

	// Without virtual domains, the sender jane@partner.example would also name the local user jane.
	if strings.Contains(m.anyField.text, "@") {
		m.anyField.user = ""
	}
	return m
}

func (m *matcher) matches(d *recent.Delivery) bool {
	if d.Protocol != "" && m.unprotected == "" || m.unprotected != "" && !d.IsUnprotected(m.unprotected, m.unprotectedFrom) {
		return false
	}

	t := m.anyField
	return m.inPeriod(d) && m.messageID.isMessageID(d) && m.queueID.isQueueID(d) && m.from.isSender(d) && m.to.isRecipient(d) &&
		(t.isMessageID(d) || t.isQueueID(d) || t.isSender(d) || t.isRecipient(d))
}

// resembles reports whether a record is of an unknown address that is one typing error away from the recipient.
func (m *matcher) resembles(d *recent.Delivery) bool {
	to := cmp.Or(m.to, m.anyField)
	if !d.Unknown || to.isRecipient(d) || !m.inPeriod(d) || !d.Lookup && !m.from.isSender(d) {
		return false
	}

	wanted, wantedDomain := splitAddress(to.text)
	got, gotDomain := splitAddress(d.To)
	return wanted != "" && oneTypoApart(wanted, got) && (wantedDomain == "" || oneTypoApart(wantedDomain, gotDomain))
}

// wants is false for a file in which no record can match or resemble.
func (m *matcher) wants(x *recent.Index) bool {
	lacks := func(t term) bool {
		return !x.Has(t.text) && (t.literal == "" || !x.Has(t.literal)) && (t.user == "" || !x.Has(t.user))
	}
	terms := []term{m.anyField, m.messageID, m.queueID, m.from, m.to}
	matches := !slices.ContainsFunc(terms, lacks) && (m.unprotected == "" || x.Has(recent.WordUnprotected))
	return matches || cmp.Or(m.to, m.anyField).text != "" && x.Has(recent.WordUnknown)
}

func (m *matcher) inPeriod(d *recent.Delivery) bool {
	return !d.At.Before(m.since) && (m.until.IsZero() || !d.At.After(m.until))
}

func (t term) isMessageID(d *recent.Delivery) bool { return t.is(d.MessageID) }

func (t term) isQueueID(d *recent.Delivery) bool {
	for id := range strings.SplitSeq(d.QueueIDs, " ") {
		if t.is(id) {
			return true
		}
	}
	return false
}

func (t term) isSender(d *recent.Delivery) bool { return t.isAddress(d.From) }

func (t term) isRecipient(d *recent.Delivery) bool {
	return t.isAddress(d.To) || t.user != "" && strings.EqualFold(t.user, d.User)
}

// is reports whether the term equals a text. A term that was not given matches everything.
func (t term) is(text string) bool {
	return t.text == "" || strings.EqualFold(t.text, text) || t.literal != "" && strings.EqualFold(t.literal, text)
}

// isAddress also matches @DOMAIN, and the address without its +DETAIL.
func (t term) isAddress(address string) bool {
	if t.is(address) {
		return true
	}
	at, plus := strings.LastIndexByte(address, '@'), strings.IndexByte(address, '+')
	return at >= 0 && t.is(address[at:]) || 0 < plus && plus < at && t.is(address[:plus]+address[at:])
}

func splitAddress(address string) (local, domain string) {
	local, domain, _ = strings.Cut(strings.ToLower(address), "@")
	local, _, _ = strings.Cut(local, "+")
	return local, domain
}

// oneTypoApart reports whether at most one character is added, omitted, replaced, or swapped with the next.
func oneTypoApart(first, second string) bool {
	a, b := []rune(first), []rune(second)
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return max(len(a), len(b)) <= 1 || len(a) == 2 && slices.Equal(b, []rune{a[1], a[0]})
}
