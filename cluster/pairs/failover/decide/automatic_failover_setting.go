package decide

import (
	"encoding/json"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// SettingAuto and a servername hold an AutoSetting.
	SettingAuto = "auto-failover/"
	minAutoWait = time.Second
	maxAutoWait = 24 * time.Hour
	// DefaultAutoSeconds is the wait of a pair with fsm.PairPolicy.DefaultFailover.
	DefaultAutoSeconds = 20

	// The values of --fence.
	FenceRequired = "required"
	FenceOptional = "optional"
)

// AutoSetting enables automatic failover for a backend and one replica, whichever of the two is in service.
type AutoSetting struct {
	With    mbox.Server `json:"with"`
	Seconds int         `json:"seconds"`
	// FenceOptional lets a protected pair fail over although the backend was not powered off.
	FenceOptional bool `json:"fence_optional,omitempty"`
}

// autoOf returns the zero value for a pair without automatic failover.
func autoOf(v *fsm.View, backend, replica mbox.Server) AutoSetting {
	for _, pair := range [][2]mbox.Server{{backend, replica}, {replica, backend}} {
		var set AutoSetting
		if json.Unmarshal([]byte(v.Setting(SettingAuto+string(pair[0]))), &set) == nil && set.With == pair[1] {
			return set
		}
	}

	// Without synchronous replication, a failover after so short a wait would lose mail.
	if b, _ := v.Backend(backend); b.Policy.DefaultFailover && b.Sync != fsm.SyncOff && replica != "" {
		return AutoSetting{With: replica, Seconds: DefaultAutoSeconds, FenceOptional: true}
	}
	return AutoSetting{}
}

// AutoWait returns for how long a backend must be dead before it fails over automatically, or 0.
func AutoWait(v *fsm.View, backend, replica mbox.Server) time.Duration {
	return time.Duration(autoOf(v, backend, replica).Seconds) * time.Second
}

// AutoFence says whether a backend's automatic failover depends on the fence program. It is empty if there is no such failover.
func AutoFence(v *fsm.View, backend, replica mbox.Server) string {
	switch set := autoOf(v, backend, replica); {
	case set.Seconds == 0:
		return ""
	case set.FenceOptional && IsRecorded(v, backend):
		return FenceOptional
	}
	return FenceRequired
}

// IsRecorded reports whether the cluster records if a backend's replica has all acknowledged mail.
func IsRecorded(v *fsm.View, backend mbox.Server) bool {
	_, known := v.Protection(backend)
	return known
}

// WantsOptionalFence applies the default of --fence: a pair keeps its setting.
func WantsOptionalFence(v *fsm.View, backend mbox.Server, requested string) bool {
	if requested != "" {
		return requested == FenceOptional
	}
	if old := autoOf(v, backend, v.Pair(backend).Replica()); old.Seconds > 0 {
		return old.FenceOptional
	}
	return IsRecorded(v, backend)
}

// AutoFacts is what a coordinator knows when automatic failover is turned on.
type AutoFacts struct {
	Node        string
	CanPowerOff bool   // failover.fence_exec is set there
	Relayed     bool   // the backend replicates through the cluster
	FenceFlag   string // the value of --fence, or empty
}

// CheckAuto returns why the wait of a backend's automatic failover cannot be set. 0 seconds turn it off.
func CheckAuto(v *fsm.View, backend mbox.Server, seconds int, f AutoFacts) error {
	switch {
	case v.Pair(backend).Replica() == "":
		return errNoReplica(backend)
	case seconds == 0:
		return nil
	case seconds < int(minAutoWait.Seconds()) || seconds > int(maxAutoWait.Seconds()):
		return outcome.Refuse("the wait must be between %v and %v", minAutoWait, maxAutoWait)
	case f.FenceFlag != "" && f.FenceFlag != FenceRequired && f.FenceFlag != FenceOptional:
		return outcome.Refuse("%q is not a value of --fence: use required or optional", f.FenceFlag)
	case f.FenceFlag == FenceOptional && !IsRecorded(v, backend):
		return outcome.Refuse("%s cannot fail over safely without a power-off: %s", backend, optionalFenceAdvice(v, backend))
	case !f.CanPowerOff && !(IsRecorded(v, backend) && WantsOptionalFence(v, backend, f.FenceFlag)):
		return outcome.Refuse("automatic failover needs failover.fence_exec on every coordinator, and %s has none. To do without it, %s",
			f.Node, optionalFenceAdvice(v, backend))
	case !f.Relayed:
		return outcome.Refuse("%s is not known to replicate through the cluster: see murderctl backend check %[1]s", backend)
	}
	return nil
}

// optionalFenceAdvice is the next step toward automatic failover without a fence program.
func optionalFenceAdvice(v *fsm.View, backend mbox.Server) string {
	if !IsRecorded(v, backend) {
		return "first run murderctl backend replica sync " + admin.ShellWord(backend) + " prefer"
	}
	return "use --fence optional"
}
