package auth

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestPrimaryGroups(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"group":  "teachers:x:500:ida\ncrew:x:501:hugo\nalias:x:500:\nodd:x::\n",
		"passwd": "Karl:x:1:501::/:\nhugo:x:2:500::/:\r\nhugo:x:3:501::/:\nida:x:4:500::/:\nuwe:x:5:9::/:\n+\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	g, err := OpenGroups(filepath.Join(dir, "group"), lower, nil)
	if err == nil {
		err = g.AddPrimary(filepath.Join(dir, "passwd"), lower)
	}
	if err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string][]string{"hugo": {"crew", "teachers"}, "ida": {"teachers"}, "karl": nil, "uwe": nil, "none": nil} {
		if got := g.of(user); !slices.Equal(got, want) {
			t.Errorf("%s is in %q, want %q", user, got, want)
		}
	}
}
