package cyrussync

import (
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// recoveredFolder, below the inbox, gets a user's late events, contacts and scripts. They could conflict with newer ones in their
// own folders. Cyrus stores each as a message (dav_util.c, dav_store_resource; sieve_db.c, store_script), so a mail client can open it.
const recoveredFolder = "Recovered"

// recoveredSuffix is added to a name until it is that of a safe destination.
const recoveredSuffix = "-recovered"

// IsRescueFolder reports whether Rescue may have created a folder under a name that the source does not have.
func IsRescueFolder(name mbox.Name) bool {
	return strings.HasSuffix(string(name), "."+recoveredFolder) || strings.HasSuffix(string(name), recoveredSuffix)
}

// isTransient is true for JMAP's notifications and push subscriptions, which have no content of the user's. Cyrus: mboxlist.c,
// mboxlist_mbtype_to_string.
func isTransient(f cyrusadmin.Folder) bool { return strings.ContainsAny(f.Type, "jp") }

// destination returns the target's folder for the late mail of f. It has only a name if it must be created.
func (r *rescue) destination(f cyrusadmin.Folder) cyrusadmin.Folder {
	if !f.IsMail() {
		return r.noMoreShared(r.root.Name+"."+recoveredFolder, "")
	}

	ns := r.Source.Namespace()
	if home := r.homeByID[f.UniqueID]; home.Name != "" && !ns.IsDeleted(home.Name) {
		return home
	}
	name := undeleted(ns, f.Name)
	if below, ok := strings.CutPrefix(string(name), string(r.rootHere)); ok {
		name = r.root.Name + mbox.Name(below)
	}
	return r.noMoreShared(name, f.ACL)
}

// noMoreShared returns the target's folder of that name, or another if that gives other users rights beyond acl.
func (r *rescue) noMoreShared(name mbox.Name, acl mbox.ACL) cyrusadmin.Folder {
	user, _ := owner(r.root.Name)
	for ; ; name += recoveredSuffix {
		home, exists := r.homeByName[name]
		if !exists || name == r.root.Name || !slices.ContainsFunc(home.ACL.Beyond(acl), func(id string) bool { return id != string(user) }) {
			home.Name = name
			return home
		}
	}
}

// ownersRights is the ACL of a folder that Rescue creates. Others may have lost their rights since the source had it.
func ownersRights(root cyrusadmin.Folder) (acl mbox.ACL) {
	user, _ := owner(root.Name)
	for identifier, rights := range root.ACL.Entries {
		if identifier == string(user) {
			acl += mbox.ACL(identifier + "\t" + rights + "\t")
		}
	}
	return acl
}
