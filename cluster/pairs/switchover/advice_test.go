package switchover

import (
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func TestSyncCommandHasTheNames(t *testing.T) {
	long := mbox.Name(strings.Repeat("x", maxArguments+1))
	for want, names := range map[string][]mbox.Name{
		"-u -- j.doe kim":       {"sales", "user.j^doe", "user.j^doe.Sent", "user.kim"},
		"-m -- 'sales/a; b' -x": {"sales.a; b", long, "-x"},
		"-m -- NAME":            {long},
	} {
		if got := syncOwners(mbox.Namespace{}, cyrusadmin.Naming{}, names); got != admin.CyrusCommand("sync_client", "-L", want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
