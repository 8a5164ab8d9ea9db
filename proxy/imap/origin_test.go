package imap

import (
	"net/netip"
	"testing"

	"murder/internal/auth"
)

// The backend logs the browser's address if a trusted webmail server has reported it, and otherwise the peer's.
func TestWebmailOriginReachesTheBackend(t *testing.T) {
	for trusted, want := range map[string]string{"127.0.0.0/8": "198.51.100.1", "192.0.2.7/32": "127.0.0.1"} {
		config := func(c *Config) {
			c.Auth = auth.NewMechanisms(auth.Config{Source: accounts(), Pause: -1, Webmail: []netip.Prefix{netip.MustParsePrefix(trusted)}})
		}
		inVirtualTime(t, rigOptions{config: []func(*Config){config}}, func(t *testing.T, r *rig) {
			d := r.open("A")
			d.expect("* OK ...")
			d.send(`a ID ("x-originating-ip" "198.51.100.1")`)
			d.until("a")
			d.send("b LOGIN alice pw")
			d.expect("b OK ...")
			d.send("c SELECT INBOX")
			d.until("c")
			if b1 := r.stubs["b1"]; !b1.saw(`ID ("x-originating-ip" "` + want + `"`) {
				t.Errorf("trusting %s: %q", trusted, b1.commands())
			}
		})
	}
}
