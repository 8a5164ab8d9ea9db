package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"murder/internal/mbox"
)

func mailboxAt(server mbox.Server) MailboxWrite {
	return MailboxWrite{Write: activate("user."+mbox.Name(server), mbox.At(server, "p"), "", by("s"+string(server), server))}
}

func TestUpgradeInheritsTheServersInUse(t *testing.T) {
	r := newRig(t)
	r.do(SetClusterVersion{Version6})
	r.do(PutBackend{Backend{Name: "registered"}})
	r.do(mailboxAt("registered"))
	r.do(mailboxAt("old"))
	r.do(SetSetting{Key: SettingBackend + "empty", Value: "1"})
	r.do(SetSetting{Key: SettingBackend + "two names", Value: "1"})
	if v := r.m.View(); !v.Approved("old") || v.Setting(settingInherited) != "" {
		t.Fatal("version 6 has new rules or state")
	}

	r.batch(Envelope{Command: mailboxAt("last")}, Envelope{Command: SetClusterVersion{Version7}},
		Envelope{Command: mailboxAt("late")}, Envelope{Command: SetClusterVersion{Version7}})
	r.do(SetSetting{Key: SettingBackend + "late", Value: "1"})
	v := restored(t, r.m).View()
	if got := v.Inherited(); !slices.Equal(got, []mbox.Server{"empty", "last", "old"}) {
		t.Errorf("inherited %v", got)
	}
	for server, want := range map[mbox.Server]bool{"registered": true, "old": true, "late": false, "ol": false, "": false} {
		if v.Approved(server) != want {
			t.Errorf("%q: approved is not %v", server, want)
		}
	}

	r.do(RemoveBackend{Name: "empty"})
	r.do(PutBackend{Backend{Name: "last"}})
	r.do(RenameBackend{Old: "old", Backend: Backend{Name: "new"}})
	r.refused(v.SetInherited(v.Inherited()), RefusedChanged)
	if got := r.m.View().Inherited(); len(got) > 0 {
		t.Errorf("still inherited: %v", got)
	}
}

func TestInheritanceSurvivesFullTables(t *testing.T) {
	r := newRig(t)
	r.do(mailboxAt("real"))
	for i := range maxSettings {
		r.do(SetSetting{Key: fmt.Sprintf("%s%0200d", SettingBackend, i), Value: "1"})
	}
	r.do(SetClusterVersion{Version7})
	if v := r.m.View(); !v.Approved("real") || len(v.Setting(settingInherited)) > maxSettingValue {
		t.Errorf("approved: %v, in %d bytes", v.Approved("real"), len(v.Setting(settingInherited)))
	}
}

func TestReadBackendRegistry(t *testing.T) {
	r := newRig(t)
	r.do(SetClusterVersion{Version6})
	r.do(PutBackend{Backend{Name: "be1", Certificates: []string{"der"}}})
	for i := range 10_000 { // several blocks
		r.write(activate(mbox.Name(fmt.Sprintf("user.%d%0100d", i, i)), "be1!p", "", by("s", "be1")))
	}
	data := snapshotBytes(t, r.m)

	v, err := ReadBackendRegistry(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if b, _ := v.Backend("be1"); !slices.Equal(b.Certificates, []string{"der"}) || v.Len() != 0 {
		t.Errorf("%+v, with %d mailboxes", b, v.Len())
	}
	if _, err := ReadBackendRegistry(bytes.NewReader(data[:len(data)/2])); err == nil {
		t.Error("half a snapshot was accepted")
	}
}
