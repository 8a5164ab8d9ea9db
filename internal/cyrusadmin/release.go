package cyrusadmin

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
)

// What every message about Cyrus before 3.2 says.
const (
	OldLimits = "MUPDATE and the frontends should work with it, but backend join, moves and failover are not supported, " +
		"nor before 3.0 reconciliation and provisioning"
	OldAdvice = "upgrade it: see docs/guides/upgrade-cyrus.md#from-24-25-or-30"
)

// ErrTooOld means that a server runs a release before 3.2.
var ErrTooOld = errors.New("older than 3.2: " + OldLimits + "; " + OldAdvice)

var seriesText = regexp.MustCompile(`\bv?([23])\.(\d{1,4})(?:\.(\d{1,4}))?`)

// ParseVersion returns the release that an operator or cyr_info has named, or zero.
func ParseVersion(text string) (v Version) {
	m := seriesText.FindStringSubmatch(text)
	for i := 1; i < len(m); i++ {
		v[i-1], _ = strconv.Atoi(m[i]) // a missing patch level is 0
	}
	return v
}

// Check returns ErrTooOld for a release before 3.2, and for none at all: callers pass that only if the server lacks
// something that 3.2 has added.
func (v Version) Check() error {
	switch {
	case v == Version{}:
		return fmt.Errorf("Cyrus is %w", ErrTooOld)
	case v.OlderSeries(Version{3, 2}):
		return fmt.Errorf("Cyrus %d.%d is %w", v[0], v[1], ErrTooOld)
	}
	return nil
}

// CheckRelease returns ErrTooOld for Cyrus before 3.2, even if that hides its version. A later one normally gets no command.
//
// Cyrus: imapd.c, base_capabilities, has its own NO_ATOMIC_RENAME in every release. The version has the last word, because
// suppress_capabilities can hide OBJECTID.
func (c *Client) CheckRelease(ctx context.Context) error {
	isCyrus := c.conn.Caps.Has("NO_ATOMIC_RENAME")
	if !isCyrus || c.HasIDs() {
		return nil
	}

	v, err := c.Version(ctx)
	if err != nil {
		return err
	}
	return v.Check()
}

// whyNoSyncGet explains a refused SYNCGET. Cyrus has that command and its capability since 3.0.
func (c *Client) whyNoSyncGet(ctx context.Context) error {
	if c.conn.Caps.Has("X-REPLICATION") {
		return ErrNotAdmin
	}
	if err := c.CheckRelease(ctx); err != nil {
		return err
	}
	return ErrNotAdmin
}
