package cyrusadmin

import (
	"bufio"
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// A note is text that the cluster keeps with a folder, as private annotations of a user who does not exist. No client sees it,
// and Cyrus replicates and moves it with the folder. Only Apply can store it, because SYNCAPPLY ANNOTATION refuses entries that
// imapd.conf does not define (Cyrus: annotate.c, annotate_state_store).
const (
	noteUser   = "murder-note"
	notePrefix = "/vendor/murder/"
	// noteChunk is below the 4096 bytes that a literal may have with literalminus.
	noteChunk = 4000
)

// Note returns the folder's note with a key, or "".
func (f Folder) Note(key string) string {
	chunks := slices.DeleteFunc(f.allAnnotations(), func(a Annotation) bool { return !a.isNote(key) })
	slices.SortFunc(chunks, func(a, b Annotation) int { return strings.Compare(a.Entry, b.Entry) })
	var text strings.Builder
	for _, a := range chunks {
		text.WriteString(a.Value)
	}
	return text.String()
}

func (a Annotation) isNote(key string) bool {
	return a.UserID == noteUser && strings.HasPrefix(a.Entry, notePrefix+key+"/")
}

// WithNote returns the folder with another text under a key, which must be a lower-case atom.
func (f Folder) WithNote(key, text string) Folder {
	var items [][]byte
	all := f.allAnnotations()
	d := &dlist{in: bufio.NewReader(bytes.NewReader(bytes.TrimPrefix(f.annotations, []byte(" ANNOTATIONS"))))}
	_ = d.list(func() error { // fails at once if there are none
		item, err := d.copy(nil) // as it is, with the fields that Annotation lacks
		if !all[0].isNote(key) {
			items = append(items, item)
		}
		all = all[1:]
		return err
	})
	for n := 0; text != ""; n++ {
		chunk := text[:min(len(text), noteChunk)]
		entry := fmt.Sprintf("%s%s/%06d", notePrefix, key, n)
		items = append(items, fmt.Appendf(nil, "%%(ENTRY %s USERID %s MODSEQ 0 VALUE %s)", quote(entry), noteUser, quote(chunk)))
		text = text[len(chunk):]
	}
	f.annotations = fmt.Appendf(nil, " ANNOTATIONS (%s)", bytes.Join(items, []byte(" ")))
	return f
}
