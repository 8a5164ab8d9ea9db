package mailexport

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/textproto"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"murder/internal/mbox"
	"murder/internal/syncwatch"
)

// Marker is the file that an export has until it is complete. It names what was unreadable.
const Marker = "INCOMPLETE.txt"

const markerText = "This export is incomplete. It was interrupted, or lacks what is listed below.\n"

// Result is what a Writer has stored so far.
type Result struct {
	Name       mbox.Name `json:"name"`
	Backup     time.Time `json:"backup,omitzero"` // zero for live mail
	Total      int       `json:"-"`               // of Messages and Files, as announced
	Folders    int       `json:"folders"`
	Messages   int       `json:"messages"`
	Files      int       `json:"files"` // events, contacts and scripts
	Bytes      int64     `json:"bytes"`
	Unreadable int       `json:"unreadable"`
}

// Writer stores an export in a directory that is new or empty, and that only its owner can read. Close it after use.
type Writer struct {
	Dir  string
	Mbox bool // instead of Maildir
	Result

	root    *os.Root
	folders map[mbox.Name]*folder
	taken   map[string]bool // the folders' paths, in lower case
	in      *bufio.Reader
	out     *bufio.Writer
}

// folder is where one mailbox is stored.
type folder struct {
	path     string
	keywords []string // by their letters in a Maildir
}

// Put is the Writer's Sink.
func (w *Writer) Put(it Item, body io.Reader) error {
	if (it.Kind == Begin) != (w.root == nil) {
		return fmt.Errorf("unexpected item %.20q", it.Kind)
	}
	w.Bytes += it.Size

	switch it.Kind {
	case Begin:
		return w.begin(it)
	case Folder:
		w.Folders++
		_, err := w.folder(it)
		return err
	case Message, Script:
		w.in.Reset(body)
		return w.store(it)
	case Unreadable:
		w.Unreadable++
		return w.appendText(Marker, it.Text+"\n")
	case End:
		return w.end()
	}
	return fmt.Errorf("unknown item %.20q: use the murderctl of the node's release", it.Kind)
}

// Close releases the directory.
func (w *Writer) Close() {
	if w.root != nil {
		w.root.Close()
	}
}

func (w *Writer) begin(it Item) (err error) {
	w.folders, w.taken = map[mbox.Name]*folder{}, map[string]bool{}
	w.in, w.out = bufio.NewReaderSize(nil, 64<<10), bufio.NewWriterSize(nil, 64<<10)
	if err := os.MkdirAll(w.Dir, 0o700); err != nil {
		return err
	}
	if w.root, err = os.OpenRoot(w.Dir); err != nil {
		return err
	}

	existing, err := fs.ReadDir(w.root.FS(), ".")
	if err != nil {
		return err
	}
	if len(existing) > 0 {
		return fmt.Errorf("%s is not empty, and an export overwrites nothing: name a new directory", w.Dir)
	}
	w.Name, w.Backup, w.Total = it.Folder, it.Date, it.Total
	return w.write(Marker, os.O_EXCL, func() error { _, err := w.out.WriteString(markerText); return err })
}

// end flushes the disk first, because the export may soon be the only copy.
func (w *Writer) end() error {
	if err := syncwatch.SyncFileSystem(w.Dir); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	if w.Unreadable > 0 {
		return nil
	}
	return w.root.Remove(Marker)
}

// write opens a file with an additional flag, and lets produce fill w.out.
func (w *Writer) write(name string, flag int, produce func() error) error {
	f, err := w.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|flag, 0o600)
	if err != nil {
		return err
	}

	w.out.Reset(f)
	return cmp.Or(produce(), w.out.Flush(), f.Close())
}

func (w *Writer) appendText(name, text string) error {
	return w.write(name, os.O_APPEND, func() error { _, err := w.out.WriteString(text); return err })
}

// copyBody stores the rest of w.in as a new file.
func (w *Writer) copyBody(name string, date time.Time) error {
	if err := w.write(name, os.O_EXCL, func() error { _, err := w.in.WriteTo(w.out); return err }); err != nil {
		return err
	}
	return w.root.Chtimes(name, date, date)
}

// unique calls create with stem+extension, or with a numbered name if that exists. So names that differ only in what fileName
// drops never share a file.
func (w *Writer) unique(stem, extension string, create func(name string) error) (string, error) {
	if err := w.root.MkdirAll(path.Dir(stem), 0o700); err != nil {
		return "", err
	}

	name := stem + extension
	for n := 2; ; n++ {
		if err := create(name); !errors.Is(err, fs.ErrExist) {
			return name, err
		}
		name = fmt.Sprintf("%s (%d)%s", stem, n, extension)
	}
}

// folder creates a mail folder and its parents. As in Thunderbird's Local Folders, those below NAME are in NAME.sbd.
func (w *Writer) folder(it Item) (*folder, error) {
	if f := w.folders[it.Folder]; f != nil {
		return f, nil
	}

	dir := "mail"
	if parent, _ := it.Folder.Parent(); it.Folder.Below(w.Name) && !parent.IsInbox() {
		above, err := w.folder(Item{Folder: parent})
		if err != nil {
			return nil, err
		}
		dir = above.path + ".sbd"
	}

	name, err := w.unique(dir+"/"+label(it.Folder), "", func(name string) error {
		if w.taken[strings.ToLower(name)] { // Thunderbird would hide one of them
			return fs.ErrExist
		}
		if w.taken[strings.ToLower(name)] = true; w.Mbox {
			return w.write(name, os.O_EXCL, func() error { return nil })
		}
		if err := w.root.Mkdir(name, 0o700); err != nil {
			return err
		}
		return cmp.Or(w.root.Mkdir(name+"/cur", 0o700), w.root.Mkdir(name+"/new", 0o700), w.root.Mkdir(name+"/tmp", 0o700))
	})
	w.folders[it.Folder] = &folder{path: name}
	return w.folders[it.Folder], err
}

// store goes by the letters of Cyrus's mboxlist_mbtype_to_string. Other types, such as JMAP's uploads, are stored like mail.
func (w *Writer) store(it Item) error {
	switch {
	case it.Kind == Script:
		return w.storeFile(it, "sieve", it.Text, ".sieve")
	case strings.HasPrefix(it.Type, "f"):
		return w.storeFile(it, "sieve", w.subject(), ".sieve")
	case strings.HasPrefix(it.Type, "c"):
		return w.storeFile(it, "calendars/"+label(it.Folder), w.subject(), ".ics")
	case strings.HasPrefix(it.Type, "a"):
		return w.storeFile(it, "contacts/"+label(it.Folder), w.subject(), ".vcf")
	}

	f, err := w.folder(it)
	if err != nil {
		return err
	}
	w.Messages++
	if w.Mbox {
		return w.appendToMbox(f, it)
	}
	return w.addToMaildir(f, it)
}

// subject consumes the header that Cyrus puts before a script, an event or a contact. It has their name (sieve_db.c, store_script;
// caldav_util.c, caldav_store_resource).
func (w *Writer) subject() string {
	header, _ := textproto.NewReader(w.in).ReadMIMEHeader() // after an error, the rest of it stays in the file
	decoded, err := new(mime.WordDecoder).DecodeHeader(header.Get("Subject"))
	if err != nil {
		return header.Get("Subject")
	}
	return decoded
}

func (w *Writer) storeFile(it Item, dir, name, extension string) error {
	if extension != ".sieve" { // many events have one title
		name = fmt.Sprint(it.UID, " ", name)
	} else if slices.Contains(it.Flags, `\Flagged`) {
		extension = ".active.sieve"
	}

	w.Files++
	_, err := w.unique(dir+"/"+fileName(name), extension, func(name string) error { return w.copyBody(name, it.Date) })
	return err
}
