package simcyrus

import (
	"fmt"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// folder is a mailbox as replication describes it (sync_support.c, sync_prepare_dlists and parse_upload).
type folder struct {
	entry
	lastUID       uint32
	highestModseq uint64
	lastAppend    int64
	checksum      uint32
	annotations   []annotation
	records       []record

	// The state to which a command's records apply, if it says so.
	sinceModseq   uint64
	sinceChecksum uint32
}

const savedEntry = "/vendor/cmu/cyrus-imapd/savedate"

// describe returns a mailbox without its records.
func describe(e entry, m *mailbox) folder {
	e.validity = m.validity
	return folder{entry: e, lastUID: m.lastUID, highestModseq: m.modseq, lastAppend: m.lastAppend, checksum: m.checksum(),
		annotations: m.annotations}
}

func (s *stream) formatFolder(f folder, withRecords bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%%(UNIQUEID %s MBOXNAME %s", s.quote(f.id), s.quote(string(f.name)))
	if f.kind == intermediate {
		b.WriteString(" MBOXTYPE ei")
	} else if f.holdsScripts() {
		b.WriteString(" MBOXTYPE f")
	}
	fmt.Fprintf(&b, " SYNC_CRC %d SYNC_CRC_ANNOT 12345678 LAST_UID %d HIGHESTMODSEQ %d RECENTUID 0 RECENTTIME 0"+
		" LAST_APPENDDATE %d POP3_LAST_LOGIN 0 POP3_SHOW_AFTER 0 UIDVALIDITY %d PARTITION %s ACL %s OPTIONS P FOLDERMODSEQ %d",
		f.checksum, f.lastUID, f.highestModseq, f.lastAppend, f.validity, partition, s.quote(string(f.acl)), f.modseq)
	b.WriteString(s.formatAnnotations(f.annotations))
	if f.sinceModseq != 0 {
		fmt.Fprintf(&b, " SINCE_MODSEQ %d SINCE_CRC %d SINCE_CRC_ANNOT 12345678", f.sinceModseq, f.sinceChecksum)
	}

	if withRecords {
		var records []string
		for _, r := range f.records {
			records = append(records, s.formatRecord(r))
		}
		b.WriteString(" RECORD (" + strings.Join(records, " ") + ")")
	}
	return b.String() + ")"
}

func (s *stream) formatRecord(r record) string {
	flags := r.flags
	if r.expunged {
		flags = append(slices.Clip(flags), `\Expunged`)
	}
	return fmt.Sprintf("%%(UID %d MODSEQ %d LAST_UPDATED %d FLAGS (%s) INTERNALDATE %d SIZE %d GUID %s%s)", r.uid, r.modseq, r.updated,
		strings.Join(flags, " "), r.arrived, r.size, r.guid, s.formatAnnotations([]annotation{{savedEntry, "", fmt.Sprint(r.saved)}}))
}

func (s *stream) formatAnnotations(list []annotation) string {
	if len(list) == 0 {
		return ""
	}
	var items []string
	for _, a := range list {
		items = append(items, fmt.Sprintf("%%(ENTRY %s USERID %s MODSEQ 0 VALUE %s)", s.quote(a.entry), s.quote(a.user), s.quote(a.value)))
	}
	return " ANNOTATIONS (" + strings.Join(items, " ") + ")"
}

func formatFile(guid, text string) string {
	return fmt.Sprintf("%%{%s %s %d}\r\n%s", partition, guid, len(text), text)
}

func parseFolder(v value) folder {
	f := folder{
		entry: entry{name: mbox.Name(v.get("MBOXNAME").text), kind: present, id: v.get("UNIQUEID").text, acl: mbox.ACL(v.get("ACL").text),
			validity: uint32(v.get("UIDVALIDITY").number()), modseq: v.get("FOLDERMODSEQ").number()},
		lastUID: uint32(v.get("LAST_UID").number()), highestModseq: v.get("HIGHESTMODSEQ").number(),
		lastAppend: int64(v.get("LAST_APPENDDATE").number()), checksum: uint32(v.get("SYNC_CRC").number()),
		sinceModseq: v.get("SINCE_MODSEQ").number(), sinceChecksum: uint32(v.get("SINCE_CRC").number()),
	}
	switch kind := v.get("MBOXTYPE").text; {
	case strings.Contains(kind, "d"):
		f.kind = tombstone
	case strings.Contains(kind, "i"):
		f.kind = intermediate
	}

	for _, item := range v.get("ANNOTATIONS").items {
		f.annotations = setAnnotation(f.annotations, parseAnnotation(item))
	}
	for _, item := range v.get("RECORD").items {
		f.records = append(f.records, parseRecord(item))
	}
	return f
}

func parseAnnotation(v value) annotation {
	return annotation{v.get("ENTRY").text, v.get("USERID").text, v.get("VALUE").text}
}

func parseRecord(v value) record {
	r := record{uid: uint32(v.get("UID").number()), modseq: v.get("MODSEQ").number(), guid: v.get("GUID").text,
		size: int(v.get("SIZE").number()), arrived: int64(v.get("INTERNALDATE").number()), updated: int64(v.get("LAST_UPDATED").number())}
	for _, flag := range v.get("FLAGS").texts() {
		if flag == `\Expunged` {
			r.expunged = true
		} else {
			r.flags = append(r.flags, flag)
		}
	}

	for _, item := range v.get("ANNOTATIONS").items {
		if item.get("ENTRY").text == savedEntry {
			r.saved = int64(item.get("VALUE").number())
		}
	}
	return r
}
