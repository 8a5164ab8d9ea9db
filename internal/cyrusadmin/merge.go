package cyrusadmin

import "slices"

// CanMerge reports whether two copies of a folder differ only in their messages. If a merge writes an ACL or a mailbox annotation,
// sync_client can crash, because mailbox_full_update lacks a lock (mboxlist.c, assert_namespacelocked).
func (f Folder) CanMerge(other Folder) bool {
	sameMailbox := f.Name == other.Name && f.UniqueID == other.UniqueID && f.UIDValidity == other.UIDValidity
	return sameMailbox && f.ACL == other.ACL && slices.Equal(f.allAnnotations(), other.allAnnotations())
}
