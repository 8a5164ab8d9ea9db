package fsm

import (
	"encoding/binary"
	"unicode/utf8"
)

const (
	maxAuditRecords = 20_000
	maxAuditField   = 256
	maxAuditText    = 1024
)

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
	Kind    string // of the subject: admin, node, backend or mailbox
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

// writer is whose share of the log a record counts against: a node's administrators, or its automatic actions.
func (r AuditRecord) writer() string {
	if r.By == "" {
		return "c" + r.Node
	}
	return "a" + r.Node
}

// recordAudit makes room by dropping the oldest record of the writer that has the most. So a flood of automatic
// repairs, or a compromised node, cannot push out what was done elsewhere.
func (m *Machine) recordAudit(r AuditRecord) Result {
	r = r.Clipped()
	if old, known := m.audit.get(auditKey(r.At, r.Node)); known {
		if old.Result == AuditStarted && r.Result != AuditStarted {
			old.Subject, old.Text, old.Result, old.Error = r.Subject, r.Text, r.Result, r.Error
			m.audit.set(auditKey(r.At, r.Node), old)
		}
		return Result{}
	}
	m.indexAudit(r)
	if m.audit.len() <= maxAuditRecords {
		return Result{}
	}
	largest, most := "", 0
	m.auditCounts.Scan(func(writer string, n int) bool {
		if n > most {
			largest, most = writer, n
		}
		return true
	})
	var oldest indexKey
	m.auditWriters.Ascend(indexKey{s: largest}, func(k indexKey) bool {
		oldest = k
		return false
	})
	m.audit.delete(oldest.t)
	m.auditWriters.Delete(oldest)
	if m.auditCounts.Set(largest, most-1); most == 1 {
		m.auditCounts.Delete(largest)
	}
	return Result{}
}

func (m *Machine) indexAudit(r AuditRecord) {
	key := auditKey(r.At, r.Node)
	m.audit.set(key, r)
	m.auditWriters.Set(indexKey{s: r.writer(), t: key})
	n, _ := m.auditCounts.Get(r.writer())
	m.auditCounts.Set(r.writer(), n+1)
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
