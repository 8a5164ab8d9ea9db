package cyrushost

import (
	"context"
	"errors"
	"io/fs"
	"strings"

	"murder/internal/cyrusadmin"
)

// CheckRelease returns cyrusadmin.ErrTooOld if the programs are those of Cyrus before 3.2.
//
// Cyrus: 2.4 has no cyr_info, and before 3.2 it responds to "version" with its usage (cyr_info.c, main). master -V is not
// safe: 2.4 ignores the flag, and starts the server (master.c, main).
func (t Tools) CheckRelease(ctx context.Context) error {
	out, err := Run(ctx, "", t.Args("cyr_info", "version")...)
	if errors.Is(err, fs.ErrNotExist) || strings.Contains(out, "Where command is one of") {
		return cyrusadmin.Version{}.Check()
	}
	if v := cyrusadmin.ParseVersion(out); err == nil && v != (cyrusadmin.Version{}) {
		return v.Check()
	}
	return err
}
