package console

import (
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestQuotasAreReadable(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.user = admin.UserStatus{User: "jane", Inbox: "user.jane", Quota: []admin.UserQuota{
		{Resource: "STORAGE", Used: 2, Limit: 2 << 20},
		{Resource: "MESSAGE", Used: 9999, Limit: 10000},
		{Resource: "X-NUM-FOLDERS"},
	}}
	wantAll(t, s.text("/user?name=jane"), "2 KiB of 2 GiB (0 %)\n", "9,999 of 10,000 messages (99 %) nearly full",
		"0 of 0 folders (100 %) full")
	wantAll(t, s.page("/user?name=jane"), `<rect class="part" width="99"`)
}

func TestQuotaListDoesNotRefreshItself(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	if s.do(s.byLink(), "/quotas?every=10", nil).Header().Get("Refresh") != "" || strings.Contains(s.text("/quotas"), "every 10") {
		t.Error("an open tab keeps the backends busy")
	}
}

func TestQuotaListSaysWhatItLacks(t *testing.T) {
	t.Parallel()
	for want, scan := range map[string]admin.QuotaScan{
		"Still reading be1.":       {Server: "be1", Running: true},
		"outdated for be1: <down>": {Server: "be1", Error: "<down>"},
	} {
		s := newSite(t, false)
		s.near.Backends = []admin.QuotaScan{scan}
		if text := s.text("/quotas"); !strings.Contains(text, want) || strings.Contains(text, "No user is near") {
			t.Errorf("want %q and no all-clear:\n%s", want, text)
		}
	}
}
