package mailrepo

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/spool"
)

const (
	indexSuffix   = ".index.tar.zst.age"
	accountMember = "account.json"
)

var validID = regexp.MustCompile(`^[0-9a-z][0-9a-z-]{0,99}$`)

// AccountID returns a name for the directory of an account. A backend's text is used only if it is safe in a path.
func AccountID(identity string) string {
	if id := strings.ReplaceAll(identity, "/", "-"); len(id) <= 64 && validID.MatchString(id) {
		return id
	}
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(identity)))
}

// Account is all that an index has apart from its lists of messages.
type Account struct {
	Root mbox.Name `json:"root"`
	// Folders begin with the root. They include calendars, address books, #sieve, and deleted folders.
	Folders []Folder `json:"folders"`
	Settings
	// Objects are those that have its messages.
	Objects []Object `json:"objects"`
}

// Settings are what Cyrus stores for an account outside its folders.
type Settings struct {
	Quotas        []cyrusadmin.Quota `json:"quotas,omitempty"`
	Subscriptions []mbox.Name        `json:"subscriptions,omitempty"`
	Annotations   []Annotation       `json:"annotations,omitempty"`
	Seen          []Seen             `json:"seen,omitempty"`
	Scripts       []Script           `json:"scripts,omitempty"`
}

// Annotation is a user's private annotation of the server.
type Annotation struct {
	Entry string `json:"entry"`
	Value []byte `json:"value"`
}

// Seen is what another user has read in one of the folders.
type Seen struct {
	User mbox.UserID `json:"user"`
	cyrusadmin.Seen
}

// Script is a Sieve script that is not in #sieve, as before Cyrus 3.6.
type Script struct {
	Name   string `json:"name"`
	Text   []byte `json:"text"`
	Active bool   `json:"active,omitempty"`
}

// Object is a pack of messages, or one large message.
type Object struct {
	Name string `json:"name"`
	// Bytes is the size of all its messages, also of those that this index no longer needs.
	Bytes int64 `json:"bytes"`
}

// Folder is one mailbox of an account.
type Folder struct {
	Name     mbox.Name `json:"name"`
	Identity string    `json:"identity"`
	// Stamp is a hash of its state. It is "" if the list has messages that Cyrus's dump shows as expunged.
	Stamp string `json:"stamp"`
	// Messages and Bytes count what is stored and not expunged.
	Messages int   `json:"messages"`
	Bytes    int64 `json:"bytes"`

	dump, rows *io.SectionReader
}

// The members of an index are numbered, so that nothing from a backend becomes a path.
func dumpMember(i int) string { return fmt.Sprintf("folders/%d.cyrus", i) }
func rowsMember(i int) string { return fmt.Sprintf("folders/%d.tsv", i) }

// Index is one complete backup of an account.
type Index struct {
	Account

	r       *Repository
	members spool.Buffer
}

// OpenIndex reads an entry's index. Close it after use.
func (r *Repository) OpenIndex(ctx context.Context, e Entry) (*Index, error) {
	if e.Index == "" {
		return nil, fmt.Errorf("%s has never been saved", e.Name)
	}

	x := &Index{r: r, members: spool.Buffer{Dir: r.TempDir}}
	if err := r.read(ctx, e.Index, x.read); err != nil {
		x.Close()
		return nil, err
	}
	return x, nil
}

func (x *Index) read(o *objectReader) error {
	members := map[string]*io.SectionReader{}
	err := o.members(func(name string, data io.Reader) (err error) {
		if name == accountMember {
			return o.explain(json.NewDecoder(data).Decode(&x.Account))
		}
		members[name], err = x.members.Append(func(w io.Writer) error { return spool.Copy(w, data) })
		return err
	})
	if err != nil {
		return err
	}

	for i := range x.Folders {
		x.Folders[i].dump, x.Folders[i].rows = members[dumpMember(i)], members[rowsMember(i)]
	}
	if len(x.Folders) == 0 || slices.ContainsFunc(x.Folders, func(f Folder) bool { return f.dump == nil || f.rows == nil }) {
		return corrupt(o.name, errors.New("a folder is missing"))
	}
	return nil
}

// readAccount reads only the start of an index.
func (r *Repository) readAccount(ctx context.Context, name string) (a Account, err error) {
	err = r.read(ctx, name, func(o *objectReader) error {
		archive := tar.NewReader(o)
		_, err := archive.Next()
		return o.explain(cmp.Or(err, json.NewDecoder(archive).Decode(&a)))
	})
	return a, err
}

// Close releases the index's temporary file.
func (x *Index) Close() { x.members.Close() }

func (f Folder) reader() (*cyrusadmin.FolderReader, error) {
	return cyrusadmin.NewFolderReader(io.NewSectionReader(f.dump, 0, f.dump.Size()))
}

// State returns a folder's state, as Cyrus has reported it.
func (x *Index) State(f Folder) (cyrusadmin.Folder, error) {
	reader, err := f.reader()
	if err != nil {
		return cyrusadmin.Folder{}, err
	}

	state := reader.Folder
	state.Name = f.Name
	if f.Stamp == "" {
		state = state.Partial(state.LastUID, state.ModSeq) // without checksums
	}
	return state, nil
}

// Message is one record of a folder.
type Message struct {
	cyrusadmin.Record
	Date time.Time
	// Stored is false if Cyrus had no intact file.
	Stored bool
}

// Messages calls each for a folder's messages in the order of their UIDs, also for expunged ones.
func (x *Index) Messages(f Folder, each func(Message) error) error {
	reader, err := f.reader()
	if err != nil {
		return err
	}

	return f.eachRow(func(row row) error {
		record, err := reader.Next()
		if err != nil || record.UID != row.uid {
			return errors.Join(fmt.Errorf("%w: the lists of %s differ at UID %d", ErrCorrupt, f.Name, row.uid), err)
		}
		if record.Expunged() && !row.expunged() {
			record.Flags = strings.Fields(row.flags)
		}
		return each(Message{record, time.Unix(row.date, 0).UTC(), row.object != noObject})
	})
}
