//go:build cyrus

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestAnsibleValues gives the role values of every type, for temporary files that the installed Cyrus and Postfix read.
// The cases are in the playbook. It needs no Docker.
func TestAnsibleValues(t *testing.T) {
	for _, program := range []string{"ansible-playbook", "postconf", "cyrus"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}

	dir := t.TempDir()
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // cyr_info reads cyrus.conf as the user cyrus
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(dir, "ansible_collections/murder/cluster"), os.DirFS("../../deploy/ansible")); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "ansible-playbook", "-vvv", "--diff", "-i", "localhost,", "testdata/ansible/values.yml")
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "ANSIBLE_PIPELINING=1", "ANSIBLE_HOME="+dir, "ANSIBLE_COLLECTIONS_PATH="+dir,
		"DIR="+dir, "SECRET="+ldapPassword)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out[max(0, len(out)-4000):])
	}
	if before, _, found := strings.Cut(string(out), ldapPassword); found {
		t.Errorf("the output has the password after: %s", before[max(0, len(before)-1000):])
	}
}
