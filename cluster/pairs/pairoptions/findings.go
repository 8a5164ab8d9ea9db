package pairoptions

import (
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/internal/cyrusconf/profile"
)

// maxValues is how many differences are shown with their values. The rest are only named.
const maxValues = 8

func judge(backend, replica profile.Profile) (list []admin.Finding) {
	add := func(level, detail string, d admin.Diagnosis) {
		list = append(list, admin.Finding{Level: level, Kind: "options", Subject: backend.Server, Detail: detail, Diagnosis: d})
	}
	for _, p := range []profile.Profile{backend, replica} {
		if p.Unreadable {
			add(admin.LevelNotice, "Cyrus's configuration on "+p.Server+" is unreadable or invalid, so the pair's options are not compared",
				admin.Diagnose("unreadable", "Cyrus's options on "+p.Server+" are unknown",
					admin.Run("journalctl -u murder-sync-watch").On(p.Server)))
		}
	}

	names := profile.Differences(backend, replica)
	if replica.ReadOnly {
		add(admin.LevelProblem, "its replica "+replica.Server+" has readonly or replicaonly, so it cannot take over",
			admin.Diagnose("read-only", "The replica of "+backend.Server+" is read-only",
				admin.Do("remove those options from imapd.conf, and restart Cyrus").On(replica.Server)))
		names = slices.DeleteFunc(names, func(name string) bool { return name == "readonly" || name == "replicaonly" })
	}
	if len(names) == 0 {
		return list
	}

	level := admin.LevelNotice
	if slices.Contains(names, "smtp_backend") { // forwarded mail can stay in a local queue, with no error anywhere
		level = admin.LevelProblem
	}
	for i, name := range names[:min(len(names), maxValues)] {
		names[i] = fmt.Sprintf("%s is %s instead of %s", name, quote(replica.Options[name]), quote(backend.Options[name]))
	}
	add(level, "Cyrus's options differ on its replica "+replica.Server+": "+strings.Join(names, "; "),
		admin.Diagnose("differ", "Cyrus's options differ in the pair of "+backend.Server,
			admin.Do("correct imapd.conf, or list intended differences in "+profile.MayDiffer).
				See("docs/guides/replicas.md#keep-the-options-alike")))
	return list
}

func quote(value string) string {
	if value == "" {
		return "unset"
	}
	return fmt.Sprintf("%.400q", value)
}
