package commands

import (
	"errors"
	"testing"

	"murder/cluster/admin"
)

func TestUpgradeStopsAtANewlyRefusedCertificate(t *testing.T) {
	const wrongName = "x509: certificate is valid for a, not b"
	for _, c := range []struct {
		newError, oldState string
		stops              bool
	}{
		{wrongName, admin.BackendUp, true},
		{wrongName, admin.BackendMisconfigured, false},
		{"connection refused", admin.BackendUp, false},
	} {
		list := admin.BackendList{Backends: []admin.Backend{{Server: "be1", Services: []admin.BackendStatus{
			{Node: "new", Service: "imap", State: admin.BackendMisconfigured, LastError: c.newError},
			{Node: "old", Service: "imap", State: c.oldState},
		}}}}
		tried := false
		err := new(upgrade).retry(t.Context(), func() error {
			if tried {
				t.Fatal("a refusal is retried")
			}
			tried = true
			return newlyRefused(list, func(node string) bool { return node == "new" })
		})
		if errors.Is(err, errRefusesCertificate) != c.stops {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestUpgradeWaitsWithoutTheListOfBackends(t *testing.T) {
	client, err := admin.NewClient("unix:"+t.TempDir()+"/missing", nil)
	if err != nil {
		t.Fatal(err)
	}
	u := upgrade{client: client}
	if u.checkCertificates(t.Context(), admin.Status{}) == nil {
		t.Error("a failed query lets the next frontend restart")
	}
}
