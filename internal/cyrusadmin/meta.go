package cyrusadmin

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Seen says which messages a user has read in a mailbox of another owner. It is stored with the reader, on the backend
// of the mailbox.
type Seen struct {
	UniqueID                      string
	UIDs                          string
	LastRead, LastUID, LastChange uint64
}

func readSeen(d *dlist) (s Seen, err error) {
	err = d.pairs(func(key string) error {
		switch key {
		case "UNIQUEID":
			return str(d, &s.UniqueID)
		case "SEENUIDS":
			return str(d, &s.UIDs)
		case "LASTREAD":
			return number(d, &s.LastRead)
		case "LASTUID":
			return number(d, &s.LastUID)
		case "LASTCHANGE":
			return number(d, &s.LastChange)
		}
		return d.skip()
	})
	return s, err
}

// SeenBy calls each for every seen state that the users have on the backend.
func (c *Client) SeenBy(ctx context.Context, users []mbox.UserID, each func(mbox.UserID, Seen)) error {
	var requests []string
	for _, user := range users {
		requests = append(requests, "META "+string(quote(user)))
	}
	return c.getEach(ctx, requests, func(i int, kind string, d *dlist) error {
		if kind != "SEEN" {
			return nil
		}
		s, err := readSeen(d)
		if err == nil {
			each(users[i], s)
		}
		return err
	})
}

// ErrTooLong means that a seen state has more ranges than a command can hold.
var ErrTooLong = errors.New("the seen state is too long for Cyrus's replication")

// SetSeen replaces a user's seen state of one mailbox.
func (c *Client) SetSeen(ctx context.Context, user mbox.UserID, s Seen) error {
	c.NoteChange(ctx, mbox.ChangeUser, c.ns.Inbox(user))
	if len(s.UIDs) >= maxQuoted {
		return ErrTooLong
	}
	return c.sync(ctx, syncCommand("%s", seenCommand(user, s)), nil)
}

func seenCommand(user mbox.UserID, s Seen) string {
	return fmt.Sprintf("SYNCAPPLY SEEN %%(USERID %s UNIQUEID %s LASTREAD %d LASTUID %d LASTCHANGE %d SEENUIDS %s)",
		quote(user), quote(s.UniqueID), s.LastRead, s.LastUID, s.LastChange, quote(s.UIDs))
}

// Meta is what belongs to a user and not to a folder.
type Meta struct {
	Subscriptions []mbox.Name
	Scripts       []string
	ActiveScript  string
	HasSeen       bool // SeenBy would find a state

	texts map[string]string // of the scripts in #sieve
}

// Meta reads the subscriptions and the names of the scripts of an inbox's owner.
func (c *Client) Meta(ctx context.Context, inbox mbox.Name) (Meta, error) {
	m, err := c.MetaOutsideFolders(ctx, inbox)
	if err == nil && c.sieveFolders {
		err = ignoreMissing(c.readScripts(ctx, inbox+".#sieve", &m))
	}
	return m, err
}

// MetaOutsideFolders is Meta without the scripts in #sieve.
func (c *Client) MetaOutsideFolders(ctx context.Context, inbox mbox.Name) (m Meta, err error) {
	// Cyrus omits the scripts from META once any earlier session of the process has enabled this (imapd.c,
	// sync_sieve_mailbox_enabled), so they are always read from #sieve.
	if err := c.enableSieveFolders(ctx); err != nil {
		return m, err
	}
	user, _ := c.ns.Owner(inbox)
	err = c.sync(ctx, syncCommand("SYNCGET META %s", quote(user)), func(kind string, d *dlist) error {
		switch kind {
		case "SEEN":
			m.HasSeen = true
		case "LSUB":
			return d.list(func() error {
				name, err := d.text()
				m.Subscriptions = append(m.Subscriptions, mbox.Name(name))
				return err
			})
		case "SIEVE":
			fields := map[string]string{}
			err := d.pairs(func(key string) (err error) {
				fields[key], err = d.text()
				return err
			})
			if name, ok := strings.CutSuffix(fields["FILENAME"], ".script"); ok {
				m.Scripts = append(m.Scripts, name)
			} else if fields["ISACTIVE"] == "1" {
				m.ActiveScript = strings.TrimSuffix(fields["FILENAME"], ".bc")
			}
			return err
		}
		return nil
	})
	return m, err
}

// readScripts lists a #sieve mailbox. Cyrus: sieve_db.c, store_script, puts the name in the subject and flags the active one.
func (c *Client) readScripts(ctx context.Context, name mbox.Name, m *Meta) error {
	var list bytes.Buffer // sieve_maxscripts keeps it short
	if err := c.Dump(ctx, name, &list); err != nil {
		return err
	}
	folder, err := NewFolderReader(&list)
	var scripts []Record
	for err == nil {
		var r Record
		if r, err = folder.Next(); r.UID == 0 {
			break
		} else if !r.Expunged() {
			scripts = append(scripts, r)
		}
	}
	if err != nil {
		return err
	}
	m.texts = map[string]string{}
	return c.Fetch(ctx, folder.Folder, scripts, func(r Record, _ int64, file io.Reader) error {
		message, err := io.ReadAll(io.LimitReader(file, maxScript))
		if err != nil {
			return err
		}
		subject := ""
		for lines := bufio.NewScanner(bytes.NewReader(message)); lines.Scan() && lines.Text() != ""; {
			if rest, ok := strings.CutPrefix(lines.Text(), "Subject: "); ok {
				subject = rest
			} else if subject != "" && strings.TrimLeft(lines.Text(), " \t") != lines.Text() {
				subject += lines.Text()
			} else if subject != "" {
				break
			}
		}
		if decoded, err := new(mime.WordDecoder).DecodeHeader(subject); err == nil {
			subject = decoded
		}
		_, m.texts[subject], _ = strings.Cut(string(message), "\r\n\r\n")
		if m.Scripts = append(m.Scripts, subject); slices.Contains(r.Flags, `\Flagged`) {
			m.ActiveScript = subject
		}
		return nil
	})
}

// maxScript is how much of a script is read. Cyrus's default for sieve_maxscriptsize is 32 KiB.
const maxScript = 1 << 20

// ScriptText returns one of the scripts that Meta has listed.
func (c *Client) ScriptText(ctx context.Context, inbox mbox.Name, m Meta, name string) (text string, err error) {
	if c.sieveFolders {
		return m.texts[name], nil
	}
	user, _ := c.ns.Owner(inbox)
	err = c.sync(ctx, syncCommand("SYNCGET FETCH_SIEVE %%(USERID %s FILENAME %s)", quote(user), quote(name+".script")), func(_ string, d *dlist) error {
		return d.pairs(func(key string) error {
			if key == "CONTENT" {
				return str(d, &text)
			}
			return d.skip()
		})
	})
	if isRefusal(err) {
		return "", nil
	}
	return text, ignoreMissing(err)
}

// PutScript stores and compiles a script on a backend without #sieve mailboxes.
func (c *Client) PutScript(ctx context.Context, user mbox.UserID, name, text string) error {
	c.NoteChange(ctx, mbox.ChangeUser, c.ns.Inbox(user))
	return c.sync(ctx, syncCommand("SYNCAPPLY SIEVE %%(USERID %s FILENAME %s LAST_UPDATE %d CONTENT %s)",
		quote(user), quote(name+".script"), time.Now().Unix(), imapwire.AppendLiteral(nil, text)), nil)
}

// ActivateScript makes a script the user's active one.
func (c *Client) ActivateScript(ctx context.Context, user mbox.UserID, name string) error {
	c.NoteChange(ctx, mbox.ChangeUser, c.ns.Inbox(user))
	return c.sync(ctx, syncCommand("SYNCAPPLY ACTIVATE_SIEVE %%(USERID %s FILENAME %s)", quote(user), quote(name+".bc")), nil)
}

// MigrateScripts makes Cyrus create #sieve, with the scripts that the user had before 3.6, as a ManageSieve login does.
// The user must have no #sieve yet. Cyrus: sync_support.c, sync_sieve_delete, calls sieve_ensure_folder first.
func (c *Client) MigrateScripts(ctx context.Context, user mbox.UserID) error {
	err := c.sync(ctx, syncCommand("SYNCAPPLY UNSIEVE %%(USERID %s FILENAME no/such.script)", quote(user)), nil)
	if _, refused := errors.AsType[*imapclient.StatusError](err); refused { // no script has a slash in its name
		return nil
	}
	return ignoreMissing(err)
}

// Annotate sets an annotation of a user's folder, on behalf of any user.
func (c *Client) Annotate(ctx context.Context, name mbox.Name, a Annotation) error {
	c.NoteChange(ctx, mbox.ChangeMailbox, name)
	return c.sync(ctx, syncCommand("%s", annotationCommand(name, a)), nil)
}

func annotationCommand(name mbox.Name, a Annotation) string {
	return fmt.Sprintf("SYNCAPPLY ANNOTATION %%(MBOXNAME %s ENTRY %s USERID %s VALUE %s)",
		quote(name), quote(a.Entry), quote(a.UserID), imapwire.AppendLiteral(nil, a.Value))
}

// Quota is the limits of a quota root.
type Quota struct {
	Root   mbox.Name
	Limits string // in the syntax of replication
}

// QuotaLimits returns the limits of a quota root. Root is empty if there is none.
func (c *Client) QuotaLimits(ctx context.Context, root mbox.Name) (q Quota, err error) {
	err = c.sync(ctx, syncCommand("SYNCGET QUOTA %s", quote(root)), func(kind string, d *dlist) error {
		if kind == "QUOTA" {
			q, err = readQuota(d)
		}
		return err
	})
	return q, err
}

func readQuota(d *dlist) (q Quota, err error) {
	err = d.pairs(func(key string) error {
		switch key {
		case "ROOT":
			return str(d, &q.Root)
		case "MODSEQ":
			return d.skip()
		}
		limit, err := d.copyPair(nil, key)
		q.Limits += string(limit)
		return err
	})
	return q, err
}

// SetQuotaLimits creates or changes a quota root.
func (c *Client) SetQuotaLimits(ctx context.Context, q Quota) error {
	c.NoteChange(ctx, mbox.ChangeQuota, q.Root)
	return c.sync(ctx, syncCommand("%s", quotaCommand(q)), nil)
}

func quotaCommand(q Quota) string {
	return fmt.Sprintf("SYNCAPPLY QUOTA %%(ROOT %s%s)", quote(q.Root), q.Limits)
}

// Version is a Cyrus release: major, minor and patch. It is zero if the backend hides it (serverinfo).
type Version [3]int

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

// OlderSeries reports whether v belongs to an earlier series than other, such as 3.6 and 3.8. An unknown version does not.
func (v Version) OlderSeries(other Version) bool {
	return v != Version{} && (v[0] < other[0] || v[0] == other[0] && v[1] < other[1])
}

// Before 3.0, a backend adds "Murder" to its greeting (imapd.c, cmdloop).
var versionText = regexp.MustCompile(`(?:Cyrus IMAP (?:Murder )?|"version" ")v?(\d{1,4})\.(\d{1,4})\.(\d{1,4})`)

// Version returns the backend's release. Cyrus: imapd.c, cmd_id, names it after a login even if the greeting does not.
func (c *Client) Version(ctx context.Context) (Version, error) {
	if v := VersionIn(c.conn.Greeting); v != (Version{}) {
		return v, nil
	}
	lines, err := c.conn.RunContext(ctx, "ID NIL")
	if _, refused := errors.AsType[*imapclient.StatusError](err); err != nil && !refused {
		return Version{}, err
	}
	return VersionIn(strings.Join(lines, " ")), nil
}

// VersionIn returns the release that a greeting or a response to ID names.
func VersionIn(text string) (v Version) {
	m := versionText.FindStringSubmatch(text)
	for i := 1; i < len(m); i++ {
		v[i-1], _ = strconv.Atoi(m[i]) // at most four digits
	}
	return v
}

// Namespace returns the naming rules that the client was given. After Dial, the separator is the backend's.
func (c *Client) Namespace() mbox.Namespace { return c.ns }
