package backendjoin

import (
	"fmt"
	"regexp"
	"strings"

	"murder/internal/config/cyrusimport"
	"murder/internal/textfile"
)

var hostRule = regexp.MustCompile(`(?m)^\s*[^#\s]`)

// hostNotes names what the join relies on, but cannot change.
func (j *Join) hostNotes() (notes []string) {
	if j.usesDirectory() && j.cluster != nil {
		notes = append(notes, fmt.Sprintf("auth_mech is pts, so the directory must have %s and %s: see %s.",
			strings.Join(j.clusterLogins(), ", "), j.want.MUPDATE.Name, directoryGuide))
	}

	// Cyrus can be built with TCP wrappers (master/service.c, libwrap_ask).
	if rules, err := textfile.ReadSmall("/etc/hosts.deny"); err == nil && hostRule.Match(rules) && j.cluster != nil {
		notes = append(notes, "/etc/hosts.deny has rules. They must admit all nodes and backends to Cyrus's services, and do not apply at the frontends.")
	}

	watched := strings.TrimSuffix(j.o.Unit, ".service") == "cyrus-imapd" && j.account.Name == "cyrus"
	if j.want.Replication != nil && !watched {
		notes = append(notes, "murder-sync-watch.service expects the unit cyrus-imapd and the user cyrus. Adapt it, or a stalled "+
			"sync_client is not restarted: see docs/design/replication.md#crashes-of-sync_client.")
	}
	return notes
}

// frontendNotes names the options that the frontends must now implement.
func (j *Join) frontendNotes() []string {
	if j.Site.Primary != "" {
		return nil
	}
	return cyrusimport.Standalone{Name: j.want.Name, HasMail: j.host.HasMail, Values: j.conf.Values}.Notes(j.Site.Frontends)
}
