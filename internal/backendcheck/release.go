package backendcheck

import (
	"context"
	"errors"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
)

// needsNewer is why the tests of an administrator's rights are skipped.
const needsNewer = "cannot be tested before Cyrus 3.0"

// noteOldRelease adds a notice for Cyrus before 3.2. It also drops the advice to change that server's namespace: a difference
// there usually comes from the defaults that 3.0 has changed, and the change would rename its users' folders.
func (t Target) noteOldRelease(ctx context.Context, c *imapclient.Conn, results []Result, seen *imapFacts) []Result {
	err := cyrusadmin.New(c, t.Namespace).CheckRelease(ctx)
	if !errors.Is(err, cyrusadmin.ErrTooOld) {
		return results
	}

	seen.tooOld = true
	for i, r := range results {
		if r.Check == "namespace" {
			results[i].Fixes = slices.DeleteFunc(r.Fixes, func(f Fix) bool { return f.File == ImapdConf })
		}
	}
	return append(results, result("version", Notice, "%v", err))
}
