package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func rigAtVersion5(t *testing.T) *rig {
	if MaxVersion < Version5 {
		t.Skip("built as the previous release")
	}
	r := newRig(t)
	r.do(SetClusterVersion{Version5})
	return r
}

func (r *rig) reloaded() *Machine {
	r.t.Helper()
	var file bytes.Buffer
	if _, err := r.m.Snapshot().WriteTo(&file); err != nil {
		r.t.Fatal(err)
	}
	m, err := ReadSnapshot(&file)
	if err != nil {
		r.t.Fatal(err)
	}
	return m
}

func TestAuditRecordIsFinalOnceItHasAResult(t *testing.T) {
	r := rigAtVersion5(t)
	rec := AuditRecord{At: 7, Node: "c1", By: "root", From: "admin socket", Kind: "admin", Subject: "be1", Text: "Remove a backend"}
	r.do(RecordAudit{rec})
	rec.Result, rec.Error = AuditFailed, "it has mailboxes"
	if r.m.View().Audited(rec) {
		t.Error("the result counts as stored before it is")
	}
	r.do(RecordAudit{rec})
	r.do(RecordAudit{AuditRecord{At: 7, Node: "c1", By: "other", Result: AuditDone}})
	if got := slices.Collect(r.reloaded().View().AuditLog); !slices.Equal(got, []AuditRecord{rec}) {
		t.Errorf("got %+v, want %+v", got, rec)
	}
}

func TestAuditFloodDropsOnlyTheFloodersRecords(t *testing.T) {
	r := rigAtVersion5(t)
	kept := []AuditRecord{{At: 1, Node: "c1", By: "root"}, {At: 2, Node: "a1"}}
	for _, rec := range kept {
		r.do(RecordAudit{rec})
	}
	flood := func(m *Machine, from, to int64) {
		for at := from; at < to; at++ {
			m.recordAudit(AuditRecord{At: at, Node: "a1", By: "root"})
		}
		m.view = nil
	}
	flood(r.m, 10, maxAuditRecords+20)
	restarted := r.reloaded()
	for _, m := range []*Machine{r.m, restarted} {
		flood(m, maxAuditRecords+20, maxAuditRecords+30)
		v := m.View()
		if n := len(slices.Collect(v.AuditLog)); n != maxAuditRecords || !v.Audited(kept[0]) || !v.Audited(kept[1]) || v.Audited(AuditRecord{At: 31, Node: "a1"}) {
			t.Errorf("%d records, or the wrong ones were dropped", n)
		}
	}
	if r.m.Digest() != restarted.Digest() {
		t.Error("a replica that was restarted dropped other records")
	}
}

func TestRoutineActionsDoNotPushOutRareOnes(t *testing.T) {
	r := rigAtVersion5(t)
	restore := AuditRecord{At: 1, Node: "c1", By: "root", Text: "was restored (deletes 9)", Result: AuditDone}
	r.do(RecordAudit{restore})
	for at := range int64(maxAuditRecords + 10) {
		rec := AuditRecord{At: 2 + at, Node: "c1", By: "root", Text: "was to be downloaded"}
		r.m.recordAudit(rec)
		rec.Text, rec.Result = fmt.Sprintf("was downloaded (id %d)", at), AuditDone
		r.m.recordAudit(rec)
	}
	r.m.view = nil
	if !r.m.View().Audited(restore) || r.m.audit.len() != maxAuditRecords {
		t.Errorf("%d records, or the restore was dropped", r.m.audit.len())
	}
	if got, want := r.m.auditCounts.Values(), r.reloaded().auditCounts.Values(); !slices.Equal(got, want) {
		t.Errorf("the shares are %v, but %v after a restart", got, want)
	}
}

func TestAuditFieldsAreBounded(t *testing.T) {
	r := rigAtVersion5(t)
	long := strings.Repeat("ü", 5000)
	r.do(RecordAudit{AuditRecord{Node: "c1", By: long, From: long, Kind: long, Subject: long, Text: long, Error: long}})
	got := slices.Collect(r.m.View().AuditLog)[0]
	if size := len(appendAudit(nil, got)); size > 3200 || !utf8.ValidString(got.Text) {
		t.Errorf("the record has %d bytes: %+v", size, got)
	}
}

func TestUserLocks(t *testing.T) {
	r := rigAtVersion5(t)
	lock := UserLock{User: "jane", Reason: "phished", By: "root", At: 5}
	r.do(LockUser{lock})
	if got, ok := r.reloaded().View().UserLock("jane"); !ok || got != lock {
		t.Errorf("got %+v, want %+v", got, lock)
	}
	for _, want := range []Refusal{NotRefused, RefusedUnknown} {
		if got := r.do(UnlockUser{"jane"}).Refusal; got != want {
			t.Errorf("unlock: got %q, want %q", got, want)
		}
	}
	old := newRig(t)
	old.do(SetClusterVersion{4})
	for _, c := range []Command{LockUser{lock}, RecordAudit{}} {
		if got := old.do(c).Refusal; got != RefusedNotYet {
			t.Errorf("%T at version 4: got %q", c, got)
		}
	}
}

func TestLockCoversBothSpellingsOfADot(t *testing.T) {
	for locked, other := range map[string]string{"jane^doe": "jane.doe", "jane.doe": "jane^doe"} {
		r := rigAtVersion5(t)
		r.do(LockUser{UserLock{User: locked}})
		if _, ok := r.reloaded().View().UserLock(other); !ok || r.do(UnlockUser{other}).Refusal != NotRefused {
			t.Errorf("the lock of %s does not cover %s", locked, other)
		}
	}
}

func TestAccessFloodDropsOnlyTheFloodersRecords(t *testing.T) {
	r := rigAtVersion5(t)
	kept := []AuditRecord{
		{At: 1, Node: "f1", By: "cyrus", Kind: "admin", Text: "was deleted"},
		{At: 2, Node: "f1", By: "ann", Kind: AuditAccess, Text: "was opened by another user"},
		{At: 3, Node: "f1", By: "cyrus", Kind: AuditAccess, Text: "was opened by an administrator"},
	}
	for _, rec := range kept {
		r.do(RecordAudit{rec})
	}
	flood := func(m *Machine, from, n int64, rec AuditRecord) {
		for rec.At = from; rec.At < from+n; rec.At++ {
			m.recordAudit(rec)
		}
		m.view = nil
	}
	reader := AuditRecord{Node: "f1", By: "bob", Kind: AuditAccess, Text: "was opened by another user"}
	flood(r.m, 1e6, maxAccessRecords, reader)
	flood(r.m, 2e6, maxAuditRecords, AuditRecord{Node: "c1", By: "root"})

	m := r.reloaded()
	flood(m, 3e6, 10, reader)
	if m.accessRecords != maxAccessRecords || m.audit.len() != maxAccessRecords+maxAuditRecords {
		t.Errorf("%d records, %d of them of access", m.audit.len(), m.accessRecords)
	}
	for _, rec := range kept {
		if !m.View().Audited(rec) {
			t.Errorf("%+v was dropped", rec)
		}
	}
}
