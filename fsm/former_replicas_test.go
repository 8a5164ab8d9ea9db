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
		if got := v.DeletedElsewhere("user.u.shared", srvB); got != (version >= Version6) {
			t.Errorf("version %d: the former replica's copy is stale: %v", version, got)
		}
		if v.DeletedElsewhere("user.u", "c.example") {
			t.Errorf("version %d: an unrelated backend's mailbox is stale", version)
		}
		restored(t, r.m)
	}
}
