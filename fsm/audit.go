package fsm

import (
	"encoding/binary"
	"strings"
	"unicode/utf8"
)

const (
	maxAuditRecords = 20_000
	// maxAccessRecords is a separate limit, so that reading mail pushes out no record of a change.
	maxAccessRecords = 50_000
	maxAuditField    = 256
	maxAuditText     = 1024
)

// AuditAccess is the kind of a record of access to another user's mail. Nodes propose it only from Version8 on.
const AuditAccess = "access"

// AuditResult is how an action ended. The values are stored.
type AuditResult uint8

// The results. A record that stays AuditStarted is of an action that is still running, or whose node stopped.
const (
	AuditStarted AuditResult = iota
	AuditDone
	AuditFailed
)

// AuditRecord is one action of an administrator, or of the cluster itself. At and Node identify it.
type AuditRecord struct {
	At      int64  // the node's wall clock, Unix nanoseconds
	Node    string // that carried out the action
	By      string // the administrator; empty for the cluster
	From    string // how the request reached the node
	Kind    string // of the subject: admin, node, backend, mailbox or access
	Subject string
	Text    string
	Result  AuditResult
	Error   string
}

// RecordAudit adds a record to the audit log, or the result to one that is AuditStarted. It changes no other record, so
// it may be repeated.
type RecordAudit struct{ Record AuditRecord }

const kindRecordAudit kind = 90

func (RecordAudit) kind() kind { return kindRecordAudit }

// Clipped returns the record within the limits of its fields, as it is stored.
func (r AuditRecord) Clipped() AuditRecord {
	for _, field := range []*string{&r.Node, &r.By, &r.From, &r.Kind, &r.Subject} {
		*field = clip(*field, maxAuditField)
	}
	r.Text, r.Error = clip(r.Text, maxAuditText), clip(r.Error, maxAuditText)
	return r
}

func clip(s string, limit int) string {
	const more = "..."
	if len(s) <= limit {
		return s
	}
	end := limit - len(more)
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + more
}

func auditKey(at int64, node string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(at))) + node
}

// Action is the record's text without its details.
func (r AuditRecord) Action() string {
	action, _, _ := strings.Cut(r.Text, " (")
	return action
}

const accessShares = "r"

// share is the part of the log that a record counts against: its writer, a NUL and its action. Each node has two writers:
// its administrators, and its automatic actions. For access, each kind of reader on a node is a writer, and each
// reader has a share: so neither many users nor one busy reader push out the visit of an administrator.
func (r AuditRecord) share() string {
	if r.Kind == AuditAccess {
		return accessShares + r.Node + " " + r.Action() + "\x00" + r.By
	}
	if r.By == "" {
		return "c" + r.Node + "\x00" + r.Action()
	}
	return "a" + r.Node + "\x00" + r.Action()
}

func (m *Machine) recordAudit(r AuditRecord) Result {
	r = r.Clipped()
	key := auditKey(r.At, r.Node)
	if old, known := m.audit.get(key); known {
		if old.Result == AuditStarted && r.Result != AuditStarted {
			m.dropAudit(indexKey{s: old.share(), t: key})
			old.Subject, old.Text, old.Result, old.Error = r.Subject, r.Text, r.Result, r.Error
			m.indexAudit(old)
		}
		return Result{}
	}
	access := r.Kind == AuditAccess
	if access && m.accessRecords >= maxAccessRecords || !access && m.audit.len()-m.accessRecords >= maxAuditRecords {
		m.dropAudit(m.expendableAudit(access))
	}
	m.indexAudit(r)
	return Result{}
}

// expendableAudit returns the oldest record of the most frequent action of the writer that has the most. So a compromised
// node cannot push out what was done elsewhere, and hourly backups or a large drain cannot push out a restore.
func (m *Machine) expendableAudit(access bool) (oldest indexKey) {
	var current, largest struct {
		writer, share string
		total, most   int
	}
	m.auditCounts.Scan(func(share string, n int) bool {
		if strings.HasPrefix(share, accessShares) != access {
			return access // they are sorted last
		}
		if writer, _, _ := strings.Cut(share, "\x00"); writer != current.writer {
			current.writer, current.total, current.most = writer, 0, 0
		}
		if n > current.most {
			current.share, current.most = share, n
		}
		if current.total += n; current.total > largest.total {
			largest = current
		}
		return true
	})
	m.auditWriters.Ascend(indexKey{s: largest.share}, func(k indexKey) bool {
		oldest = k
		return false
	})
	return oldest
}

func (m *Machine) indexAudit(r AuditRecord) {
	k := indexKey{s: r.share(), t: auditKey(r.At, r.Node)}
	m.audit.set(k.t, r)
	m.auditWriters.Set(k)
	n, _ := m.auditCounts.Get(k.s)
	m.auditCounts.Set(k.s, n+1)
	if r.Kind == AuditAccess {
		m.accessRecords++
	}
}

func (m *Machine) dropAudit(k indexKey) {
	m.audit.delete(k.t)
	m.auditWriters.Delete(k)
	if strings.HasPrefix(k.s, accessShares) {
		m.accessRecords--
	}
	if n, _ := m.auditCounts.Delete(k.s); n > 1 {
		m.auditCounts.Set(k.s, n-1)
	}
}

// AuditLog walks the audit log, newest first.
func (v *View) AuditLog(yield func(AuditRecord) bool) {
	v.audit.Reverse(func(_ string, r *AuditRecord) bool { return yield(*r) })
}

// Audited reports whether the audit log has a record, with its result if it has one.
func (v *View) Audited(r AuditRecord) bool {
	stored, ok := v.audit.Get(auditKey(r.At, r.Node))
	return ok && (stored.Result != AuditStarted || r.Result == AuditStarted)
}

func appendAudit(dst []byte, r AuditRecord) []byte {
	dst = appendInt(dst, r.At)
	for _, s := range [...]string{r.Node, r.By, r.From, r.Kind, r.Subject, r.Text} {
		dst = appendString(dst, s)
	}
	return appendString(append(dst, byte(r.Result)), r.Error)
}

func readAudit(r *reader) AuditRecord {
	return AuditRecord{At: r.int(), Node: r.string(), By: r.string(), From: r.string(), Kind: r.string(), Subject: r.string(),
		Text: r.string(), Result: AuditResult(r.byte()), Error: r.string()}
}
