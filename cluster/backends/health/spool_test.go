package health

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/backendcheck"
)

var (
	workingPartition  = backendcheck.Partition{Name: "w", State: backendcheck.PartitionWorks}
	untestedPartition = backendcheck.Partition{Name: "u", State: backendcheck.PartitionUntested}
	fullPartition     = backendcheck.Partition{Name: "f", State: backendcheck.PartitionFull}
	readOnlyPartition = backendcheck.Partition{Name: "r", State: backendcheck.PartitionReadOnly, Failed: 12}
	lostPartition     = backendcheck.Partition{Name: "l", State: backendcheck.PartitionLost, Failed: 12}
	corruptMailbox    = backendcheck.Partition{Name: "c", State: backendcheck.PartitionLost, Failed: 1}
)

func TestSpoolVerdict(t *testing.T) {
	now := time.Unix(1e9, 0)
	tested := func(p ...backendcheck.Partition) spoolKnowledge { return spoolKnowledge{spool: p, received: now} }
	one := backend.SpoolErrors{Reply: "451 4.3.0 System I/O error", At: now}
	several := one
	several.SeveralUsers = true

	for name, c := range map[string]struct {
		known          spoolKnowledge
		errs           backend.SpoolErrors
		extent, advice string
	}{
		"before the test":        {errs: several},
		"the test passes":        {known: tested(workingPartition), errs: several},
		"full":                   {tested(fullPartition), one, admin.SpoolFull, "free space on partition f"},
		"read-only":              {tested(readOnlyPartition), one, admin.SpoolClosed, "remount partition r"},
		"lost":                   {tested(lostPartition), one, admin.SpoolClosed, "mount partition l"},
		"lost and full":          {tested(lostPartition, fullPartition), one, admin.SpoolFull, "free space"},
		"one partition of two":   {tested(lostPartition, workingPartition), one, admin.SpoolPartial, "mount partition l"},
		"the other is untested":  {tested(lostPartition, untestedPartition), one, admin.SpoolPartial, "mount partition l"},
		"the only mailbox":       {tested(corruptMailbox), one, admin.SpoolFull, "mount partition c"},
		"an old test":            {known: spoolKnowledge{spool: backendcheck.Spool{lostPartition}, received: now.Add(-time.Hour)}},
		"no test, one user":      {known: spoolKnowledge{untested: true}, errs: one},
		"no test, several users": {spoolKnowledge{untested: true}, several, admin.SpoolPartial, "each partition"},
	} {
		f := judgeSpool(now, c.known, c.errs)
		if f.extent != c.extent || !strings.Contains(f.Hint, c.advice) || c.extent != "" && !strings.Contains(f.Reason, one.Reply) {
			t.Errorf("%s: got %+v, want %q with %q", name, f, c.extent, c.advice)
		}
	}
}

func TestWhenSpoolIsTested(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }

	for name, c := range map[string]struct {
		known                spoolKnowledge
		requested, lastError time.Time
		due                  bool
	}{
		"idle":                       {},
		"an error":                   {lastError: now, due: true},
		"a stream of errors":         {spoolKnowledge{}, ago(1), now, false},
		"the test may have been old": {spoolKnowledge{}, ago(4), ago(5), true},
		"the last test is reused":    {spoolKnowledge{received: ago(2)}, ago(3), now, false},
		"it came after the error":    {spoolKnowledge{}, ago(4), ago(8), false},
		"it could not run":           {spoolKnowledge{untested: true}, ago(4), ago(8), true},
		"until the repair":           {known: spoolKnowledge{spool: backendcheck.Spool{fullPartition}, received: ago(4)}, requested: ago(4), due: true},
	} {
		if got := c.known.due(now, c.requested, c.lastError); got != c.due {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}

func TestSpoolMustStayClosed(t *testing.T) {
	lost := backendcheck.Spool{lostPartition}
	var last SpoolTest
	for _, c := range []struct {
		second, closedFor int64
		spool             backendcheck.Spool
	}{
		{0, 0, lost}, {3, 3, lost}, {6, 6, backendcheck.Spool{readOnlyPartition}},
		{9, 0, nil}, // the test timed out
		{12, 0, lost}, {15, 3, lost},
		{60, 0, lost}, // after a gap
		{63, 0, backendcheck.Spool{lostPartition, workingPartition}},
	} {
		at := time.Unix(1e9+c.second, 0)
		last = SpoolTest{Spool: c.spool, began: at, ended: at}.after(last)
		if got := last.ClosedFor(); got != time.Duration(c.closedFor)*time.Second {
			t.Errorf("at %d s it is closed for %v, want %d s", c.second, got, c.closedFor)
		}
	}
}
