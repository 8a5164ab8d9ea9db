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

func (s stuck) names() []string {
	if s.failure == nil || s.failure.Mailbox == "" {
		return nil
	}
	return []string{s.failure.Mailbox}
}

// diagnose never advises a deletion or sync_client: the replica's copy may be the only one.
func (s stuck) diagnose(ns mbox.Namespace, backend, replica mbox.Server) admin.Diagnosis {
	host := string(backend)
	title := host + " cannot replicate a change"
	switch {
	case s.failure != nil:
		if s.failure.reply != tooManyKeywords {
			title = "The replica of " + host + " refuses a change"
		}
		verdict, step := s.failure.repair(ns, backend, replica)
		return admin.Diagnose(verdict, title, step)
	case s.overlong != "":
		return admin.Diagnose("name-too-long", title,
			admin.Do("take that one name out of the sync log").On(host).See(repairs+"#if-a-deleted-name-is-too-long"))
	case s.crashed:
		return admin.Diagnose("client-crashes", title,
			admin.Do("read sync_client's last error in the mail log").On(host).See(repairs+"#if-sync_client-crashes"))
	}
	return admin.Diagnose("client-fails", title,
		admin.Do("read sync_client's errors in the mail log, and check that its partitions are mounted").On(host),
		admin.See("docs/reference/backend-manual-setup.md#if-the-log-says-no-tombstone").When(`for "no tombstone"`))
}

func (f *failure) repair(ns mbox.Namespace, backend, replica mbox.Server) (verdict string, step admin.Step) {
	check := fmt.Sprintf("the partitions of %s exist, and are mounted, writable and not full", backend)
	if f.Partition != "" {
		check = fmt.Sprintf("%q is in imapd.conf, mounted, writable and not full", "partition-"+f.Partition)
	}

	switch {
	case f.isTaken():
		return "name-reused", admin.Do(string(replica) + " has another mailbox with that name or unique ID").
			See(runbook + "#if-a-name-was-reused")
	case f.lacksKeywordSlot():
		command := admin.CyrusCommand("cyr_expire", "-a -c -t")
		if owner, ok := ns.Owner(mbox.Name(f.Mailbox)); ok {
			command += " -u " + admin.ShellWord(owner)
		}
		return "keywords", admin.Do("free the slots of unused keywords, which deletes no mail").On(string(replica)).
			Run(command)
	case f.isQuota():
		check = quotasWritable
	case f.crashesClient():
		check = "Cyrus can write to its annotations.db, and has the annotation options of " + string(backend)
	case f.Kind == "APPLY RENAME":
		check = "no other mailbox has that name, and that " + check
	case !strings.HasPrefix(f.reply, "NO") && !strings.HasPrefix(f.reply, "BAD"):
		return "server-exits", admin.Do(fmt.Sprintf("sync_server on %s exits at this change, and its mail log has the cause. Check that its Cyrus is not older than that of %s, and that %s",
			replica, backend, check))
	}
	return "refused", admin.Do("check that " + check + "; its mail log has the cause. " + resumes).On(string(replica))
}
