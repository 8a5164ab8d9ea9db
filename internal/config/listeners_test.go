package config

import (
	"slices"
	"strings"
	"testing"
)

// What cannot be listened on twice is named by its keys.
func TestListenersThatOverlap(t *testing.T) {
	for addrs, want := range map[string]bool{
		":143 192.0.2.7:143": true, "192.0.2.7:143 [::]:143": true, ":4190": true, ":143 :143": true,
		"192.0.2.7:143 192.0.2.8:143": false, ":143 :144": false, "127.0.0.1:0 :0": false,
	} {
		c := Default(Frontend)
		c.IMAP.Listen = strings.Fields(addrs)
		found := slices.ContainsFunc(c.validate(), func(p Problem) bool { return strings.Contains(p.Message, "are the same port") && p.Tolerated })
		if found != want {
			t.Errorf("%s: found %v", addrs, found)
		}
	}
}
