package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"murder/internal/mbox"
)

// What the cluster knows about restores of backends, from Version8 on: see package cluster/pairs/restored.
const (
	// SettingRestoreCounters has " SERVER=COUNTER" for each backend, so that one write stores them all.
	SettingRestoreCounters = "restore-counters"
	// SettingRepaired and a server's name is the key of the Unix time at which its last repair began.
	SettingRepaired = "repaired/"

	settingFloor     = "uid-floor"
	settingRestoring = "restoring/"
)

// UIDFloor returns cyrussync.Floor.Stored. It is one for all backends, because users move.
func (v *View) UIDFloor() uint32 {
	stored, _ := strconv.ParseUint(v.Setting(settingFloor), 10, 32) // 0 before the first restore
	return uint32(stored)
}

// RaiseUIDFloor returns a command that never lowers UIDFloor.
func (v *View) RaiseUIDFloor(to uint32) SetSetting {
	return v.ReplaceSetting(settingFloor, fmt.Sprint(max(to, v.UIDFloor())))
}

// RestoringKey is the setting that marks a missing inbox or shared mailbox as incomplete, while a mail backup is written to its
// backend. Until it is removed, no report of that backend and no failover makes the account available.
func RestoringKey(root mbox.Name) string {
	return fmt.Sprintf("%s%x", settingRestoring, sha256.Sum256([]byte(root))) // a name can be longer than a key
}

// Restoring reports whether an account has the mark of RestoringKey.
func (v *View) Restoring(root mbox.Name) bool {
	e, _ := v.Get(root)
	return e.Missing && v.Setting(RestoringKey(root)) != ""
}

func (m *Machine) restoring(name mbox.Name) bool {
	root, exists := m.mail.get(MoveRoot(name))
	if !exists || !root.missing {
		return false
	}
	_, marked := m.settings.get(RestoringKey(root.name))
	return marked
}

// RestoreCounter returns a value that a backend has stored, so that a lower one there means a restore. It is 0 if there is none.
func (v *View) RestoreCounter(server mbox.Server) int64 {
	_, rest, _ := strings.Cut(v.Setting(SettingRestoreCounters), " "+string(server)+"=")
	digits, _, _ := strings.Cut(rest, " ")
	counter, _ := strconv.ParseInt(digits, 10, 64)
	return counter
}

// Repaired returns the Unix time and the log index at which a backend's last repair began, or zeros.
func (v *View) Repaired(server mbox.Server) (at int64, index uint64) {
	stored, _ := getRow(v.settings, SettingRepaired+string(server))
	at, _ = strconv.ParseInt(stored.Value, 10, 64)
	return at, stored.Index
}

// ReplaceSetting returns the command that stores a value, unless the setting has changed since this view.
func (v *View) ReplaceSetting(key, value string) SetSetting {
	stored, _ := getRow(v.settings, key)
	return SetSetting{Key: key, Value: value, IfIndex: cmp.Or(stored.Index, IfAbsent)}
}
