package lmtp

import "testing"

// The catch-all and a fuzzy match are mailboxes of the map. A backend that lacks them must not bounce their mail.
func TestSubstituteAbsentAtBackend(t *testing.T) {
	h, be1, _ := two(t, func(c *hostConfig) { c.mapping.Catchall = "alice"; c.mapping.Fuzzy = true })
	be1.on(func(_ *stubSession, verb, _ string) (string, bool) { return "550 5.1.1 no", verb == "RCPT" })
	outcome(t, h.session(t).deliver(testMessage, "alice", "nobody", "bb+shared.ann.deeper"), "451", "451", "451")
}
