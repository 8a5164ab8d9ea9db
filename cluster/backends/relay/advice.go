package relay

import (
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/internal/csync"
	"murder/internal/mbox"
)

const (
	runbook = "docs/runbooks/failover.md"
	repairs = "docs/reference/rare-repairs.md"
	resumes = "Replication resumes automatically"

	quotasWritable = "Cyrus can write to its quota database, by default the directory quota in its configdirectory"
)

// describe names what a command changes.
func describe(r csync.Request) string {
	switch {
	case strings.HasSuffix(r.Kind, "QUOTA"):
		return fmt.Sprintf("the quota of %q", r.Mailbox)
	case r.Mailbox != "" && (uploads(r) || r.Kind == "GET MAILBOXES"):
		return fmt.Sprintf("mailbox %q, or a folder that changed with it", r.Mailbox)
	case r.Mailbox != "":
		return fmt.Sprintf("mailbox %q", r.Mailbox)
	case r.User != "":
		return fmt.Sprintf("a change of user %q", r.User)
	}
	return "a change"
}

func (s stuck) cause(backend, replica mbox.Server) string {
	switch f := s.failure; {
	case f != nil && f.reply == tooManyKeywords:
		return fmt.Sprintf("sync_client on %s cannot merge %s: %s", backend, describe(f.Request), f.reply)
	case f.lacksKeywordSlot():
		return fmt.Sprintf("%s refuses %s: its copy has no free slot for another keyword", replica, describe(f.Request))
	case f != nil:
		return fmt.Sprintf("%s refuses %s: %.200q", replica, describe(f.Request), f.Kind+": "+f.reply)
	case s.overlong != "":
		return fmt.Sprintf("sync_client on %s crashes on a deleted mailbox whose name is too long for its Cyrus release: %q", backend, s.overlong)
	case s.crashed:
		return fmt.Sprintf("sync_client on %s crashes on %s", backend, describe(s.subject))
	}
	return fmt.Sprintf("sync_client on %s fails repeatedly, although %s refuses nothing; it last worked on %s", backend, replica, describe(s.subject))
}

// repair never advises a deletion or sync_client: the replica's copy may be the only one.
func (s stuck) repair(ns mbox.Namespace, backend, replica mbox.Server) string {
	switch {
	case s.failure != nil:
		return s.failure.repair(ns, backend, replica)
	case s.overlong != "":
		return fmt.Sprintf("on %s, take that one name out of the sync log: see %s#if-a-deleted-name-is-too-long", backend, repairs)
	case s.crashed:
		return fmt.Sprintf("read sync_client's last error in the mail log of %s, and see %s#if-sync_client-crashes", backend, repairs)
	}
	return fmt.Sprintf("read sync_client's errors in the mail log of %s, and check that its partitions are mounted; "+
		`for "no tombstone", see docs/reference/replication-manual-setup.md#if-the-log-says-no-tombstone`, backend)
}

func (f *failure) repair(ns mbox.Namespace, backend, replica mbox.Server) string {
	check := fmt.Sprintf("the partitions of %s exist, and are mounted, writable and not full", backend)
	if f.Partition != "" {
		check = fmt.Sprintf("%q is in imapd.conf, mounted, writable and not full", "partition-"+f.Partition)
	}

	switch {
	case f.isTaken():
		return fmt.Sprintf("%s has another mailbox with that name or unique ID: see %s#if-a-name-was-reused", replica, runbook)
	case f.lacksKeywordSlot():
		command := "cyrus cyr_expire -a -c -t"
		if owner, ok := ns.Owner(mbox.Name(f.Mailbox)); ok {
			command += " -u " + admin.ShellWord(owner)
		}
		return fmt.Sprintf("on %s, free the slots of unused keywords, which deletes no mail: %s", replica, command)
	case f.isQuota():
		check = quotasWritable
	case f.crashesClient():
		check = "Cyrus can write to its annotations.db, and has the annotation options of " + string(backend)
	case f.Kind == "APPLY RENAME":
		check = "no other mailbox has that name, and that " + check
	case !strings.HasPrefix(f.reply, "NO") && !strings.HasPrefix(f.reply, "BAD"):
		return fmt.Sprintf("sync_server on %s exits at this change, and its mail log has the cause. Check that its Cyrus is not older than that of %s, and that %s",
			replica, backend, check)
	}
	return fmt.Sprintf("on %s, check that %s; its mail log has the cause. %s", replica, check, resumes)
}
