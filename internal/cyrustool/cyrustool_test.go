package cyrustool

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestFindsAToolOutsideDebiansDirectory(t *testing.T) {
	sbin := filepath.Join(t.TempDir(), "my sbin")
	if err := os.Mkdir(sbin, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(sbin, "cyr_test"), []byte("#!/bin/sh\nprintf '<%s>' \"$@\""), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", sbin+":/usr/bin:/bin")

	out, err := exec.Command("/bin/sh", "-c", Command("cyr_test", "-u", "'a b'")).CombinedOutput()
	if err != nil || string(out) != "<-u><a b>" {
		t.Errorf("got %q, %v", out, err)
	}
}
