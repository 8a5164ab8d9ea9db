//go:build cyrus

package console

import (
	"strings"
	"testing"
	"time"
)

func TestTraceInChromium(t *testing.T) {
	t.Parallel()
	s := startDeskSite(t)
	s.deliver("invoice@example.net", "u1@rig.test", 250)
	s.onBackend("u1", "SELECT INBOX", "MOVE 1 INBOX.Entw&APw-rfe")
	s.deliver(`'&amp;`+strings.Repeat("long", 40)+"@example.net", "u1@rig.test", 250)
	s.onBackend("cyrus", "SETQUOTA user.u1 (STORAGE 1)", "CREATE user.jane")
	s.deliver("late@example.net", "u1@rig.test", 452)
	s.deliver("typo@example.net", "jnae@rig.test", 550)

	s.logInAs("desk")
	s.inspect("trace-empty", s.base+"/trace")
	s.submit("/trace", "to", " U1 ")
	s.wantText("3 attempts: 2 delivered, 1 deferred.", "Over quota", "queue ID 4F2A81C0D3", "Cyrus session", `'&amp;long`)
	s.open(s.base + "/trace?to=u1&until=2020-01-01")
	s.wantText("No delivery was found.")
	s.open(s.base + "/trace?to=u1&since=2020-01-01&until=" + time.Now().Format(time.DateOnly))
	s.wantText("3 attempts")
	s.open(s.base + "/trace?to=u1&since=2200-01-01")
	s.wantText("No delivery was found.")
	s.inspect("trace-similar", s.base+"/trace?to=jane@rig.test")
	s.wantText("No delivery was found.", "jnae@rig.test")

	s.open(link(t, s.Cluster, "c1"))
	s.submit("/login")
	s.inspect("trace", s.base+"/trace?to=u1")
	s.open(s.base + "/trace")
	s.submit("/trace", "id", "<invoice@example.net>")
	s.submit("/trace/locate")
	s.wantText("Found 1 copy of the message.", "Entwürfe")
	s.inspectCurrent("locate")

	// A frontend shows the records of another, and says when it cannot.
	f2 := logIn(t, s.Cluster, "f2", nil)
	f2.await("/trace?id=4f2a81c0d3", "2 delivered")
	check(t, s.Kill("f1"))
	f2.await("/trace?id=4f2a81c0d3", "No delivery was found.", "f1 did not respond")
}
