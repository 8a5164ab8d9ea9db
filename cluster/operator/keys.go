package operator

import (
	"fmt"
	"strings"
	"time"

	"murder/cluster/admin"
)

const (
	authorityAlarm = 365 * 24 * time.Hour
	rotateKeys     = "murderctl cluster rotate-keys"
)

// keys finds an authority that grows old, and one that is only half replaced.
func (f *finder) keys(k *admin.Keys) {
	if k == nil {
		return
	}
	if k.Step != "" {
		var who []string
		for _, w := range k.Waits {
			who = append(who, fmt.Sprintf("%s (%s)", w.Node, w.Why))
		}
		f.problem("certificate", "",
			admin.Diagnose("rotating", "A key rotation is unfinished", admin.Run(rotateKeys)),
			"key rotation is in progress, at step %q%s", k.Step, waiting(who))
		return
	}
	switch left := k.Expires.Sub(f.now); {
	case left < 0:
		f.problem("certificate", "",
			admin.Diagnose("ca-expired", "The cluster CA has expired", admin.Run(rotateKeys)),
			"the cluster CA expired on %s: nodes of old versions refuse each other", k.Expires.Format(time.DateOnly))
	case left < authorityAlarm:
		f.problem("certificate", "",
			admin.Diagnose("ca-expiring", "The cluster CA expires soon", admin.Run(rotateKeys)),
			"the cluster CA expires in %d days, on %s", int(left.Hours()/24), k.Expires.Format(time.DateOnly))
	}
}

func waiting(who []string) string {
	if len(who) == 0 {
		return ""
	}
	return ": waiting for " + strings.Join(who, "; ")
}
