package commands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

// Dumps of a master by ctl_mboxlist -d, as 3.6.1 and, in lines, versions before 3.6 write them.
const dumpJSON = `{
"user.a": {"name": "user.a", "mtime": "1798098426", "uidvalidity": "0", "mbtype": "er", "partition": "default", "server": "b1", "acl": {"a": "lrs", "anyone": "l"}, "name_history": []},
"user.b": {"name": "user.b", "mtime": "1798098426", "uidvalidity": "0", "mbtype": "er", "partition": "", "server": "b1", "acl": {"b": "lrs"}, "name_history": []},
"user.c": {"name": "user.c", "mtime": "1798098426", "uidvalidity": "0", "mbtype": "er", "partition": "default", "server": "b2", "acl": {"c": "lrs"}, "name_history": []},
"user.d x": {"name": "user.d x", "mtime": "1798098426", "uidvalidity": "0", "mbtype": "er", "partition": "default", "server": "b1", "acl": {"d": "l"}, "name_history": []},
"user.old": {"name": "user.old", "mtime": "1798098426", "uidvalidity": "0", "mbtype": "er", "partition": "default", "server": "b1", "acl": {}, "name_history": []}
}
`

const dumpText = "user.a\t1 b1!default a\tlrs\tanyone\tl\t\nuser.b\t1 b1! b\tlrs\t\nuser.c\t1 b2!default c\tlrs\t\nuser.d x\t1 b1!default d\tl\t\nuser.old\t1 b1!default \n"

func TestBackupDiff(t *testing.T) {
	m := fsm.New()
	var batch []fsm.Envelope
	for _, e := range []mbox.Entry{
		{Name: "user.a", ACL: "anyone\tl\ta\tlrs\t"}, {Name: "user.b", ACL: "b\tlrs\t"}, {Name: "user.c", ACL: "c\tlrs\t"},
		{Name: "user.d x", ACL: "d\tlrs\t"}, {Name: "user.new"},
	} {
		batch = append(batch, fsm.Envelope{Command: fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: e.Name, Location: "b1!default", ACL: e.ACL}}})
	}
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 0, batch)); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "map.snapshot")
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Snapshot().WriteTo(f); err != nil {
		t.Fatal(err)
	}
	f.Close()
	const deleted = "user.gone\t16 (null) \n"
	edited := "\uFEFF" + strings.NewReplacer("\t\n", "\r\n", " \n", "\r\n").Replace(dumpText+deleted) + "\r\n"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(dumpText, ""), "\x00") + "\x00"
	deletedJSON := strings.Replace(dumpJSON, "{", `{"user.gone": {"mbtype": "ed"}, "user.level": {"mbtype": "ei"},`, 1)
	for _, dump := range []string{dumpJSON, dumpText, dumpText + deleted + "\n", edited, utf16, "\uFEFF" + deletedJSON} {
		code, stdout, stderr := ctlRun(t, dump, "backup", "diff", file, "-", "-o", "plain")
		want := "only here\t1\tuser.new\nonly there\t1\tuser.old\nother server\t1\tuser.c\nother ACL\t1\tuser.d x\nonly the partition\t1\tuser.b\n"
		if code != 1 || stdout != want {
			t.Errorf("exit %d: %q %s", code, stdout, stderr)
		}
	}
	const old = "user.a\t1 default a\tlrs\tanyone\tl\t\nuser.b\t1 default b\tlrs\nuser.c\t1 default c\tlrs\t\nuser.d x\t1 default d\tlrs\t\nuser.new\t1 default\n"
	if code, stdout, stderr := ctlRun(t, old, "backup", "diff", file, "-"); code != 0 || !strings.Contains(stdout+stderr, "servers cannot be compared for 5") {
		t.Errorf("dump without servers: exit %d: %q %s", code, stdout, stderr)
	}
	for _, bad := range []string{"", "nonsense\n", dumpJSON[:300], utf16[2:], strings.ReplaceAll(dumpText, "\n", "\r")} {
		if code, _, stderr := ctlRun(t, bad, "backup", "diff", file, "-"); code != 1 || !strings.Contains(stderr, "reading -") {
			t.Errorf("%.20q: exit %d: %s", bad, code, stderr)
		}
	}
}
