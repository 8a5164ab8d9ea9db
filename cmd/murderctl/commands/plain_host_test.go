package commands

import "testing"

func TestHostIsNeverAnOptionOrShellSyntax(t *testing.T) {
	for host, want := range map[string]bool{
		"be-1.example.org": true, "::1": true, "-v": false, "a b": false, "a;b": false, "a\n": false, "": false,
	} {
		if plainHost.MatchString(host) != want {
			t.Errorf("%q: want %v", host, want)
		}
	}
}
