package main

import (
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
		if err := newlyRefused(list, func(node string) bool { return node == "new" }); (err != nil) != c.stops {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
