package provision

import (
	"fmt"
	"maps"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/internal/unexpunge"
)

func (r *UnexpungeReport) describe(plan *unexpunge.Plan, folders []unexpunge.Total) {
	r.Folders, r.Messages, r.Notes = folders, 0, nil
	for _, f := range folders {
		r.Messages += f.Messages
	}

	const shown = 10
	places := slices.Sorted(maps.Keys(plan.Present))
	slices.SortStableFunc(places, func(a, b mbox.Name) int { return plan.Present[b] - plan.Present[a] })
	for _, name := range places[:min(len(places), shown)] {
		r.Notes = append(r.Notes, fmt.Sprintf("Skipped: %s that %s has now.", admin.Count(plan.Present[name], "message"), name))
	}
	if more := len(places) - shown; more > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("Skipped: further messages, which are in %s.", admin.Count(more, "other folder")))
	}

	if len(plan.Flagged) > 0 {
		r.Notes = append(r.Notes, flaggedNote(plan.Flagged))
	}
	if plan.Later > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("Skipped: %s moved in this period, but deleted after it. Extend the period to include them.",
			admin.Count(plan.Later, "message")))
	}
	if isShared(r.Name) && r.Messages > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("WARNING: mail that was moved anywhere but to a subfolder on %s also returns, for all readers.", r.Server))
	}
	if n := plan.PossibleDuplicates(); n > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("WARNING: the user may get %s twice, because mail of a matching size has arrived. "+
			"Clients such as mbsync move a message by uploading it again.", admin.Count(n, "message")))
	}
	if len(plan.Expiring) > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("WARNING: cyr_expire deletes old mail again in and below %s. Move it, or remove the expire annotation.",
			admin.CountNames(plan.Expiring, "folder")))
	}

	if plan.Purged > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("Only in a backup: %s that Cyrus has purged or cannot read.", admin.Count(plan.Purged, "message")))
	}
	if foundNothing := r.Messages == 0 && len(places)+len(plan.Flagged) == 0 && plan.Later == 0; foundNothing || plan.Purged > 0 {
		r.Notes = append(r.Notes, "Cyrus keeps deleted mail only with expunge_mode: delayed, and until cyr_expire -X purges it.",
			"For purged mail, use a backup: "+admin.Suggest("backup mail restore", r.Name, "--expunged"))
	}
}

func flaggedNote(flagged map[mbox.Name]int) string {
	total := 0
	for _, n := range flagged {
		total += n
	}
	return fmt.Sprintf(`Skipped: %s flagged \Deleted but not expunged, in %s. Clients can hide such mail. `+
		"Have the user undelete it there. Or have them expunge (compact) the folder, and repeat this restore.",
		admin.Count(total, "message"), admin.CountNames(slices.Sorted(maps.Keys(flagged)), "folder"))
}

// deletedFolderNotes names the folders that were deleted in the period, whose messages Cyrus keeps without expunging them.
// Whether they were an earlier user's is for mailbox undelete to check.
func (d directory) deletedFolderNotes(root mbox.Name, q unexpunge.Query) []string {
	var folders []mbox.Name
	for _, c := range names.Deleted(d.View, d.ns, root) {
		mailFolder := d.ns.IsMail(c.Original) && !c.Original.IsInbox()
		if mailFolder && q.From(c.Original) && q.Covers(c.At) && !cyrussync.IsSetAside(d.ns, c.Name) {
			folders = append(folders, c.Original)
		}
	}
	if len(folders) == 0 {
		return nil
	}

	return []string{fmt.Sprintf("Skipped: the mail in %s, deleted in this period. Undelete folders first, as in: %s",
		admin.CountNames(folders, "folder"), d.suggest("mailbox undelete", folders[0]))}
}
