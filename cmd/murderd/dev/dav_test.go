package dev

import "testing"

// F1_HTTP is the admin interface, so the calendar port is F1_DAV.
func TestRealBackendsGetADAVListener(t *testing.T) {
	b, err := ParseBackend("be1=127.0.0.1,http=8080")
	if err != nil {
		t.Fatal(err)
	}
	p, err := newPlan(&Options{Dir: t.TempDir(), Net: "127.91.1", Coordinators: 1, Frontends: 1, Backends: []Backend{b}})
	if err != nil {
		t.Fatal(err)
	}
	f1 := p.nodes[1]
	c, err := p.configure(f1)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.HTTP.Listen) != 1 || c.HTTP.Listen[0] != f1.addr["dav"] || c.Admin.Listen != f1.addr["http"] || c.Backends.Servers["be1"].HTTP != 8080 {
		t.Errorf("http.listen %v, admin.listen %s, backend %+v", c.HTTP.Listen, c.Admin.Listen, c.Backends.Servers["be1"])
	}
}
