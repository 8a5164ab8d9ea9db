package fsm

import (
	"cmp"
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
)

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
