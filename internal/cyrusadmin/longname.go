package cyrusadmin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// A delayed deletion adds a prefix and a time to a name, and checks no length (mboxname.c, mboxname_policycheck). Since 3.6, Cyrus
// truncates a name that it reads from its list (mboxlist.c, mboxlist_parse_entry). Each process that opens such a mailbox then fails
// an assertion (mailbox.c, mailbox_close), and the mailbox can be neither restored nor purged.

// SafeNameLen is the length of an internal name that every release can open.
const SafeNameLen = 490

// MaxNameLen returns the length of the longest internal name that the release can open (mailbox.h, MAX_MAILBOX_NAME).
func (v Version) MaxNameLen() int {
	switch {
	case v == Version{}, v.OlderSeries(Version{3, 6}):
		return mbox.MaxNameLen
	case v.OlderSeries(Version{3, 8}):
		return SafeNameLen
	}
	return 510
}

// DeletedLen returns the length of a name after a delayed deletion.
func DeletedLen(ns mbox.Namespace, name mbox.Name) int {
	if ns.IsDeleted(name) {
		return len(name)
	}
	return len(deletedName(ns, name, neverExpires))
}

// deletedName is like Cyrus's mboxname_todeleted.
func deletedName(ns mbox.Namespace, name mbox.Name, hexTime string) mbox.Name {
	_, local := name.Split()
	return name[:len(name)-len(local)] + mbox.Name(cmp.Or(ns.Deleted, "DELETED")+"."+string(local)+"."+hexTime)
}

// safeDeletedName replaces the end of a long name with a hash.
func safeDeletedName(ns mbox.Namespace, name mbox.Name, hexTime string) mbox.Name {
	if excess := len(deletedName(ns, name, hexTime)) - SafeNameLen; excess > 0 {
		hash := fmt.Sprintf("%.8x", sha256.Sum256([]byte(name)))
		kept := string(name[:max(0, len(name)-excess-len(hash))])
		if shift := strings.LastIndexByte(kept, '&'); shift > strings.LastIndexByte(kept, '-') { // within modified UTF-7
			kept = kept[:shift]
		}
		name = mbox.Name(kept + hash)
	}
	return deletedName(ns, name, hexTime)
}

// openable leaves out the names whose lookup would crash the server.
func (c *Client) openable(ctx context.Context, names []mbox.Name) ([]mbox.Name, error) {
	if !slices.ContainsFunc(names, func(n mbox.Name) bool { return len(n) > SafeNameLen }) {
		return names, nil
	}
	v, err := c.Version(ctx)
	return slices.DeleteFunc(slices.Clone(names), func(n mbox.Name) bool { return len(n) > v.MaxNameLen() }), err
}

// renameLongest renames a mailbox whose name leaves no space for children. Before 3.8, RENAME drops the last byte of such a name
// (imapd.c, cmd_rename). This command also updates the map, and is replicated.
func (c *Client) renameLongest(ctx context.Context, from, to mbox.Name) error {
	f, err := c.Folder(ctx, from)
	if err != nil {
		return err
	}
	return c.sync(ctx, syncCommand("SYNCAPPLY RENAME %%(OLDMBOXNAME %s NEWMBOXNAME %s PARTITION %s)", quote(from), quote(to), quote(f.Partition)), nil)
}
