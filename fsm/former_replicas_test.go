package fsm

import "testing"

func TestFormerReplicaBringsNoUserBack(t *testing.T) {
	for version := uint32(Version5); version <= MaxVersion; version++ {
		r := newRig(t)
		r.do(SetClusterVersion{version})
		r.do(SetSetting{Key: SettingPairs, Value: `[{"from":"a.example","to":"b.example"}]`})
		r.write(activate("user.u", "a.example!p", acl, by("1", srvA)))
		r.write(remove("user.u", by("2", srvA)))

		v := r.m.View()
		if got := v.Leftover("user.u", srvB); got != (version >= Version6) {
			t.Errorf("version %d: a leftover is recorded: %v", version, got)
		}
		if !v.DeletedElsewhere("user.u.shared", srvB) {
			t.Errorf("version %d: the former replica's copy is not stale", version)
		}
		if v.DeletedElsewhere("user.u", "c.example") {
			t.Errorf("version %d: an unrelated backend's mailbox is stale", version)
		}
		restored(t, r.m)
	}
}

// b.example has replaced a.example, whose earlier replica was c.example.
func TestPredecessorsReplicaBringsNoUserBack(t *testing.T) {
	for version := uint32(Version6); version <= MaxVersion; version++ {
		r := newRig(t)
		r.do(SetClusterVersion{version})
		r.do(SetSetting{Key: SettingPairs, Value: `[{"from":"a.example","to":"c.example"},{"from":"a.example","to":"b.example"}]`})
		r.write(activate("user.u", "b.example!p", acl, by("1", srvB)))
		r.write(remove("user.u", by("2", srvB)))

		v := r.m.View()
		if got := v.DeletedElsewhere("user.u", "c.example"); got != (version >= Version7) {
			t.Errorf("version %d: the former replica's copy is stale: %v", version, got)
		}
		if v.DeletedElsewhere("user.u", srvB) {
			t.Errorf("version %d: the holder's own mailbox is stale", version)
		}
	}
}
