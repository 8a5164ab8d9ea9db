package provision

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// A few user names have a record in the replicated settings.
const (
	// settingExempt has the time until which the name's next inbox needs no release.
	settingExempt = "name-exempt/"
	// settingPending has a pendingRelease.
	settingPending = "name-pending/"

	maxRecords = 128 // of each kind; the oldest is dropped
	exemptFor  = 7 * 24 * time.Hour
)

// recordKey has a digest, because a name can be longer than a key.
func recordKey(kind string, inbox mbox.Name) string {
	return fmt.Sprintf("%s%x", kind, sha256.Sum256([]byte(inbox)))
}

func records(v *fsm.View, kind string) []fsm.Setting {
	return slices.DeleteFunc(slices.Collect(v.Settings), func(s fsm.Setting) bool { return !strings.HasPrefix(s.Key, kind) })
}

// record stores a name's record, or removes it if value is empty.
func (s *Service) record(ctx context.Context, kind string, inbox mbox.Name, value string) error {
	v, key := s.host.State(), recordKey(kind, inbox)
	if v.ClusterVersion() < fsm.Version8 || v.Setting(key) == value {
		return nil
	}

	if all := records(v, kind); v.Setting(key) == "" && len(all) >= maxRecords {
		oldest := slices.MinFunc(all, func(a, b fsm.Setting) int { return cmp.Compare(a.Index, b.Index) })
		s.host.Log.Warn("too many records of reused names; dropping the oldest", "kind", kind, "record", fmt.Sprintf("%.200s", oldest.Value))
		if err := s.host.Propose(ctx, fsm.SetSetting{Key: oldest.Key}); err != nil {
			return err
		}
	}
	return s.host.Propose(ctx, fsm.SetSetting{Key: key, Value: value})
}

// exempt lets a name's next inbox keep the name's rights: they have just been cleared, or the person stays the same.
func (s *Service) exempt(ctx context.Context, inbox mbox.Name) error {
	return s.record(ctx, settingExempt, inbox, strconv.FormatInt(s.host.Now().Add(exemptFor).Unix(), 10))
}

func (s *Service) isExempt(v *fsm.View, inbox mbox.Name) bool {
	until, err := strconv.ParseInt(v.Setting(recordKey(settingExempt, inbox)), 10, 64)
	return err == nil && s.host.Now().Unix() < until
}
