package cyrusadmin

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"murder/internal/mbox"
)

// Folder is the state of a mailbox as replication sees it, without its messages. Cyrus: sync_support.c, sync_prepare_dlists.
type Folder struct {
	Name      mbox.Name
	UniqueID  string // survives renames and moves
	Type      string // "" or "e" for mail. Cyrus: mboxlist_mbtype_to_string
	Partition string
	ACL       mbox.ACL
	QuotaRoot mbox.Name

	UIDValidity, LastUID uint32
	ModSeq               uint64
	// CRC covers the messages and their flags, AnnotationCRC their annotations. 0 means unknown.
	CRC, AnnotationCRC uint32

	convModSeq  uint64
	lastAppend  uint64
	annotations []byte
	// rest holds the other fields, so that those of newer Cyrus versions are passed on too.
	rest []byte
}

// EmptyFolder returns a folder without messages for Apply.
func EmptyFolder(name mbox.Name, uniqueID, partition string, acl mbox.ACL) Folder {
	return Folder{Name: name, UniqueID: uniqueID, Partition: partition, ACL: acl, UIDValidity: 1, ModSeq: 1,
		rest: []byte(` RECENTUID 0 RECENTTIME 0 LAST_APPENDDATE 0 POP3_LAST_LOGIN 0 OPTIONS ""`)}
}

// Replacing returns a state that Apply stores only if the copy is still as it was read. From Cyrus 3.6 on, that is tested before
// any change, unlike the checksums (sync_support.c, sync_apply_mailbox).
func (f Folder) Replacing(old Folder) Folder {
	f.Partition = old.Partition
	f.rest = fmt.Appendf(slices.Clip(f.rest), " SINCE_MODSEQ %d", old.ModSeq)
	return f
}

// Identity is equal for the copies of one mailbox, and for no other. The unique ID alone is not: Cyrus 3.2 deletes a mailbox
// that has children, also an inbox, and gives its ID to the next mailbox of that name (mboxlist.c, mboxlist_deletemailbox and
// mboxlist_createmailbox_opts). A rename keeps the UIDVALIDITY (mboxlist_renamemailbox).
func (f Folder) Identity() string {
	return f.UniqueID + "/" + strconv.FormatUint(uint64(f.UIDValidity), 10)
}

// MayBeRebuilt reports whether f can be a copy of original whose index reconstruct has created again. That keeps the unique ID
// and takes a higher UIDVALIDITY (Cyrus: mailbox.c, mailbox_reconstruct_create). So does a reused name: see Identity.
func (f Folder) MayBeRebuilt(original Folder) bool {
	return f.UniqueID == original.UniqueID && f.UIDValidity > original.UIDValidity
}

// IsEmptied is MayBeRebuilt for a folder in which reconstruct has found no message file.
func (f Folder) IsEmptied(original Folder) bool { return f.MayBeRebuilt(original) && f.LastUID == 0 }

// LastAppend is when the last message arrived, in Unix seconds. Replication keeps it (sync_support.c, sync_apply_mailbox).
func (f Folder) LastAppend() uint64 { return f.lastAppend }

// IsMail reports whether the folder holds mail, as opposed to events, contacts or scripts.
func (f Folder) IsMail() bool { return f.Type == "" || f.Type[0] == 'e' || f.Type[0] == 'n' }

// exists is false for a level of the hierarchy that is no mailbox, and for the record of a deleted one.
func (f Folder) exists() bool { return !strings.ContainsAny(f.Type, "id") }

// SameMessages reports whether two copies of a folder have the same messages with the same flags.
func (f Folder) SameMessages(other Folder) bool {
	same := func(a, b uint32) bool { return a == b || a == 0 || b == 0 } // Cyrus: mailbox_crceq
	return f.UIDValidity == other.UIDValidity && f.LastUID == other.LastUID && f.ModSeq == other.ModSeq &&
		same(f.CRC, other.CRC) && same(f.AnnotationCRC, other.AnnotationCRC)
}

// RecordsDiffer reports whether two copies of a folder are known to have other messages or flags. Expunged messages do not count
// (Cyrus: mailbox.c, crc_basic).
func (f Folder) RecordsDiffer(other Folder) bool {
	return f.CRC != other.CRC && f.CRC != 0 && other.CRC != 0
}

// Partial returns the state of an unfinished copy: it has the messages up to lastUID and all changes up to modSeq.
// XFER resends what is newer than either.
func (f Folder) Partial(lastUID uint32, modSeq uint64) Folder {
	f.LastUID, f.ModSeq, f.CRC, f.AnnotationCRC, f.convModSeq = lastUID, modSeq, 0, 0, 0
	return f
}

func (f *Folder) readField(d *dlist, key string) (err error) {
	switch key {
	case "MBOXNAME":
		return str(d, &f.Name)
	case "UNIQUEID":
		return str(d, &f.UniqueID)
	case "MBOXTYPE":
		return str(d, &f.Type)
	case "PARTITION":
		return str(d, &f.Partition)
	case "ACL":
		return str(d, &f.ACL)
	case "QUOTAROOT":
		return str(d, &f.QuotaRoot)
	case "UIDVALIDITY":
		return number(d, &f.UIDValidity)
	case "LAST_UID":
		return number(d, &f.LastUID)
	case "HIGHESTMODSEQ":
		return number(d, &f.ModSeq)
	case "SYNC_CRC":
		return number(d, &f.CRC)
	case "SYNC_CRC_ANNOT":
		return number(d, &f.AnnotationCRC)
	case "XCONVMODSEQ":
		return number(d, &f.convModSeq)
	case "ANNOTATIONS":
		f.annotations, err = d.copyPair(nil, key)
		return err
	case "USERFLAGS": // from Cyrus 3.12 on
		flags, err := readFlags(d)
		f.rest = fmt.Appendf(f.rest, " %s (%s)", key, strings.Join(flags, " "))
		return err
	case "LAST_APPENDDATE":
		err = number(d, &f.lastAppend)
		f.rest = fmt.Appendf(f.rest, " %s %d", key, f.lastAppend)
		return err
	}
	f.rest, err = d.copyPair(f.rest, key)
	return err
}

// appendTo appends the folder and the records as one key-value list.
func (f Folder) appendTo(dst []byte, records []Record) []byte {
	dst = fmt.Appendf(dst, "%%(UNIQUEID %s MBOXNAME %s PARTITION %s ACL %s UIDVALIDITY %d LAST_UID %d HIGHESTMODSEQ %d SYNC_CRC %d SYNC_CRC_ANNOT %d",
		quote(f.UniqueID), quote(f.Name), quote(f.Partition), quote(f.ACL), f.UIDValidity, f.LastUID, f.ModSeq, f.CRC, f.AnnotationCRC)
	if f.Type != "" {
		dst = fmt.Appendf(dst, " MBOXTYPE %s", quote(f.Type))
	}
	if f.convModSeq != 0 {
		dst = fmt.Appendf(dst, " XCONVMODSEQ %d", f.convModSeq)
	}
	dst = append(append(dst, f.annotations...), f.rest...)
	return append(appendRecords(dst, records), ')')
}

// Annotation is an annotation of a folder, such as its special use. UserID is empty for a shared one.
type Annotation struct{ Entry, UserID, Value string }

// Annotations returns the folder's annotations, without the cluster's own notes.
func (f Folder) Annotations() []Annotation {
	return slices.DeleteFunc(f.allAnnotations(), func(a Annotation) bool { return a.UserID == noteUser })
}

func (f Folder) allAnnotations() []Annotation { return parseAnnotations(f.annotations) }

func parseAnnotations(pair []byte) (list []Annotation) {
	d := &dlist{in: bufio.NewReaderSize(bytes.NewReader(bytes.TrimPrefix(pair, []byte(" ANNOTATIONS"))), len(pair))}
	_ = d.list(func() error { // fails at once if there are none
		a, err := readAnnotation(d)
		list = append(list, a)
		return err
	})
	return list
}

func readAnnotation(d *dlist) (a Annotation, err error) {
	fields := map[string]*string{"ENTRY": &a.Entry, "USERID": &a.UserID, "VALUE": &a.Value}
	err = d.pairs(func(key string) error {
		if field := fields[key]; field != nil {
			return str(d, field)
		}
		return d.skip()
	})
	return a, err
}

// Record is the state of one message.
type Record struct {
	UID    uint32
	ModSeq uint64
	GUID   string // the hash of its content
	Size   uint32
	Flags  []string

	rest, annotations []byte
}

const flagExpunged = `\Expunged`

// Expunged reports whether the message is gone for clients. Its file may still exist, for unexpunge.
func (r Record) Expunged() bool { return slices.Contains(r.Flags, flagExpunged) }

// Saved is when the message arrived in its folder, in Unix seconds, or 0 if that is unknown. Cyrus: sync_support.c, encode_annotations.
func (r Record) Saved() (seconds uint64) {
	for _, a := range parseAnnotations(r.annotations) {
		if a.Entry == "/vendor/cmu/cyrus-imapd/savedate" {
			seconds, _ = strconv.ParseUint(a.Value, 10, 64) // Cyrus writes a number
		}
	}
	return seconds
}

// AsExpunged returns the record of the message after an expunge.
func (r Record) AsExpunged() Record {
	r.Flags = append(slices.Clip(r.Flags), flagExpunged)
	return r
}

// Memory estimates the bytes that the record occupies.
func (r Record) Memory() int { return 200 + 40*len(r.Flags) + len(r.rest) + len(r.annotations) }

// maxFlags is above Cyrus's MAX_USER_FLAGS and its system flags.
const maxFlags = 1024

// readFlags quotes the keyword NIL, because Cyrus would crash on reading it back (sync_support.c, sync_getflags and
// sync_apply_mailbox).
func readFlags(d *dlist) (flags []string, err error) {
	err = d.list(func() error {
		flag, err := d.copy(nil)
		if string(flag) == "NIL" {
			flag = []byte(`"NIL"`)
		}
		if flags = append(flags, string(flag)); len(flags) > maxFlags {
			return errDlist
		}
		return err
	})
	return flags, err
}

func (r *Record) readField(d *dlist, key string) (err error) {
	switch key {
	case "UID":
		return number(d, &r.UID)
	case "MODSEQ":
		return number(d, &r.ModSeq)
	case "GUID":
		return str(d, &r.GUID)
	case "SIZE":
		return number(d, &r.Size)
	case "FLAGS":
		r.Flags, err = readFlags(d)
		return err
	case "ANNOTATIONS":
		r.annotations, err = d.copyPair(nil, key)
		return err
	}
	r.rest, err = d.copyPair(r.rest, key)
	return err
}

func appendRecords(dst []byte, records []Record) []byte {
	dst = append(dst, " RECORD ("...)
	for i, r := range records {
		if i > 0 {
			dst = append(dst, ' ')
		}
		dst = fmt.Appendf(dst, "%%(UID %d MODSEQ %d GUID %s SIZE %d FLAGS (%s)%s%s)",
			r.UID, r.ModSeq, quote(r.GUID), r.Size, strings.Join(r.Flags, " "), r.rest, r.annotations)
	}
	return append(dst, ')')
}

// FolderReader reads what Dump has written, one message at a time.
type FolderReader struct {
	Folder Folder
	d      dlist
	last   uint32
	ended  bool
}

// NewFolderReader reads the folder's state, which precedes its messages.
func NewFolderReader(r io.Reader) (*FolderReader, error) {
	fr := &FolderReader{d: dlist{in: bufio.NewReaderSize(r, 32<<10)}}
	for err := fr.d.expect("* MAILBOX %("); ; {
		var key string
		if err == nil {
			key, err = fr.d.text()
		}
		if err != nil {
			return nil, err
		}
		if key == "RECORD" {
			return fr, fr.d.expect("(")
		}
		err = fr.Folder.readField(&fr.d, key)
	}
}

// Next returns the next message in the order of UIDs. After the last one, its UID is 0.
func (fr *FolderReader) Next() (r Record, err error) {
	if fr.ended {
		return r, nil
	}
	if b, _ := fr.d.next(); b == ')' { // pairs meets the same error
		fr.ended = true
		return r, fr.d.expect("))")
	}
	if err := fr.d.pairs(func(key string) error { return r.readField(&fr.d, key) }); err != nil {
		return Record{}, err
	}
	if r.UID <= fr.last || len(r.GUID) != guidLength || strings.Trim(r.GUID, "0123456789abcdefABCDEF") != "" {
		return Record{}, errDlist
	}
	fr.last = r.UID
	return r, nil
}

// guidLength is that of a SHA-1 hash in hexadecimal.
const guidLength = 40
