package relay

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/mbox"
)

// Cyrus 3.12 never retries a quota that the replica has refused. It replicates a user without a name instead, which succeeds
// (sync_support.c, sync_do_reader). The leader's comparison reads no quotas, so the relay reports them.

// refusedQuotas lists the quota roots whose last change a replica has refused.
type refusedQuotas []refusedQuota

type refusedQuota struct {
	replica mbox.Server
	root    mbox.Name
}

func changesQuota(r csync.Request) bool { return r.Kind == "APPLY QUOTA" || r.Kind == "APPLY UNQUOTA" }

func (list *refusedQuotas) record(replica mbox.Server, accepted, refused csync.Request) {
	if changesQuota(accepted) {
		repaired := refusedQuota{replica, mbox.Name(accepted.Mailbox)}
		*list = slices.DeleteFunc(*list, func(q refusedQuota) bool { return q == repaired })
	}
	if q := (refusedQuota{replica, mbox.Name(refused.Mailbox)}); changesQuota(refused) && !slices.Contains(*list, q) {
		*list = append((*list)[max(0, len(*list)-maxRefused+1):], q)
	}
}

// roots omits the mailboxes that the backend no longer has.
func (list *refusedQuotas) roots(v *fsm.View, backend, replica mbox.Server) (roots []string) {
	for _, q := range *list {
		e, _ := v.Get(q.root)
		isDomain := strings.HasSuffix(string(q.root), "!")
		if q.replica == replica && (isDomain || e.Location.Server() == backend) {
			roots = append(roots, fmt.Sprintf("%q", q.root))
		}
	}
	return roots
}

// quotaFindings covers only the backends that use this relay, because no other would see the repair. The restart frees the lock
// that sync_server keeps after the failure (mboxlist.c, mboxlist_setquotas).
func (s *Service) quotaFindings() (list []admin.Finding) {
	v := s.host.State()
	for backend, replica := range v.Replicas {
		s.mu.Lock()
		b := s.historyOf(backend)
		roots, retrying := b.quotas.roots(v, backend, replica), len(b.currentFailures(time.Now())) > 0
		s.mu.Unlock()
		if len(roots) == 0 || retrying || !s.relaysFor(backend) {
			continue
		}

		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replication-refused", Subject: string(backend),
			Detail: fmt.Sprintf("%s has refused the quota of %s", replica, admin.Few(roots)),
			Impact: "After a failover, the earlier limit would apply.",
			Diagnosis: admin.Diagnose("quota-skipped", "The replica of "+string(backend)+" refuses a change",
				admin.Do("check that "+quotasWritable+", and restart Cyrus").On(string(replica)),
				admin.Do("set each quota again"))})
	}
	return list
}
