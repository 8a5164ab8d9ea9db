package reconcile

import (
	"errors"
	"fmt"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/internal/cyrusadmin"
)

func TestReportHasTheCodeOfItsError(t *testing.T) {
	for err, want := range map[error]admin.ErrorCode{
		backends.ErrNotNamed: admin.CodeUnknownServer,
		fmt.Errorf("Cyrus 2.5 is %w", cyrusadmin.ErrTooOld): admin.CodeCyrusTooOld,
		errors.New(cyrusadmin.ErrTooOld.Error()):            "",
	} {
		var r Report
		r.fail(err)
		if r.ErrorCode != want {
			t.Errorf("%v: got %q, want %q", err, r.ErrorCode, want)
		}
	}
}
