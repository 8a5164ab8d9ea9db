//go:build cyrus

package differential

import (
	"strconv"
	"strings"
)

// mergeExpired logs the folders that the replica's own jobs have changed. Cyrus merges each only with its next change.
func (p *pair) mergeExpired(backend, replica contents) {
	for f, value := range backend {
		if !p.expired || f.field != "HIGHESTMODSEQ" {
			continue
		}
		same := func(field string) bool {
			return backend[fact{f.subject, "", field}] == replica[fact{f.subject, "", field}]
		}
		if isHigher(replica[f], value) && same("UNIQUEID") && same("LAST_UID") {
			_, err := p.backend.Exec("cyr_synclog", "-m", f.subject)
			must(p.t, err)
		}
	}
}

func isHigher(a, b string) bool {
	x, _ := strconv.Atoi(a) // an absent number counts as 0
	y, _ := strconv.Atoi(b)
	return x > y
}

// excused reports whether a difference between the servers is accepted. test/README.md lists these.
func (p *pair) excused(f fact, backend, replica contents) bool {
	switch {
	case f.field == "QUOTAROOT": // each server derives it, and a rename can leave the old one until quota -f
		return true
	case f.field == "quota" && (backend[f] == "" || replica[f] == "") && strings.Contains(p.jobOutput, "\n"+f.subject+": removed"):
		return true // quota -f has removed an unused root on one server, which Cyrus does not log
	case f.field == "SYNC_CRC" && (backend[f] == "0" || replica[f] == "0"): // unknown (mailbox.c, mailbox_crceq)
		return true
	case f.field == "XCONVMODSEQ" && isHigher(replica[f], backend[f]): // replication never lowers it (mailbox.c, mailbox_update_xconvmodseq)
		return true
	case strings.HasSuffix(f.field, " of NIL") && backend[f] == "": // Cyrus cannot remove an annotation that has no user
		return true
	case f.field == "active script" && (backend[f] == "" || replica[f] == ""): // a failover or switchover corrects the link
		return true
	}

	// A missing mailbox or message is reported once.
	whole := fact{f.subject, "", "UNIQUEID"}
	if backend[whole] == replica[whole] && f.uid != "" {
		whole = fact{f.subject, f.uid, "GUID"}
	}
	return f != whole && backend[whole] != replica[whole]
}
