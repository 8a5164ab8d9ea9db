package backendjoin

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"murder/cluster/admin"
	"murder/internal/cyrushost"
)

// need is a file or directory that Cyrus's user must be able to use.
type need struct {
	path    string
	access  cyrushost.Access
	purpose string
}

func (j *Join) needs() (list []need) {
	add := func(path string, access cyrushost.Access, purpose string) {
		if n := (need{filepath.Clean(path), access, purpose}); filepath.IsAbs(path) && !slices.Contains(list, n) {
			list = append(list, n)
		}
	}

	for _, option := range []string{"configdirectory", "sievedir"} {
		add(j.conf.Option(option), cyrushost.Write, option)
	}
	for _, partition := range append([]string{j.conf.Option("defaultpartition")}, j.Site.Partitions...) {
		add(j.conf.Partitions()[strings.ToLower(partition)], cyrushost.Write, "partition-"+partition)
	}
	if j.running { // otherwise the unit may yet create it
		socket := cmp.Or(j.conf.Option("idlesocket"), j.conf.Option("configdirectory")+"/socket/idle")
		add(filepath.Dir(socket), cyrushost.Write, "idlesocket")
	}

	for _, option := range []string{"tls_server_cert", "tls_server_key"} {
		for path := range strings.SplitSeq(j.conf.Option(option), ",") {
			add(strings.TrimSpace(path), cyrushost.Read, option)
		}
	}
	for _, f := range j.ownFiles {
		add(filepath.Dir(f.Path), cyrushost.Execute, "for "+filepath.Base(f.Path))
	}
	add(j.sasldb.path, cyrushost.Read, "the cluster's accounts")
	add(filepath.Join(j.tools.Dir, "ctl_mboxlist"), cyrushost.Execute, "for murder-push")
	return list
}

// accessProblems tests each need as Cyrus's user.
func (j *Join) accessProblems(ctx context.Context) (list []string) {
	verbs := map[cyrushost.Access]string{cyrushost.Read: "read", cyrushost.Write: "write to", cyrushost.Execute: "use"}
	for _, n := range j.needs() {
		if remedy := j.remedy(ctx, n.path, n.access); remedy != "" {
			list = append(list, fmt.Sprintf("The user %s cannot %s %s (%s). %s", j.account.Name, verbs[n.access], n.path, n.purpose, remedy))
		}
	}
	return list
}

// remedy returns how to remove the first obstacle on a path, or "" if there is none. A file that is yet to be created needs
// only its directory.
func (j *Join) remedy(ctx context.Context, path string, access cyrushost.Access) string {
	if path == "/" || j.account.Can(ctx, access, path) {
		return ""
	}
	if remedy := j.remedy(ctx, filepath.Dir(path), cyrushost.Execute); remedy != "" {
		return remedy
	}
	if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
		return j.remedy(ctx, target, access)
	}

	user, group, quoted := admin.ShellWord(j.account.Name), admin.ShellWord(j.host.Group), admin.ShellWord(path)
	info, err := os.Stat(path)
	switch {
	case err != nil && (access != cyrushost.Write || j.account.Can(ctx, access, existingParent(path))):
		return "" // Cyrus creates missing directories (lib/util.c, cyrus_mkdir)
	case err != nil:
		return fmt.Sprintf("Mount it or, if it is new, run: install -d -m 750 -o %s -g %s %s", user, group, quoted)
	case access == cyrushost.Write:
		return fmt.Sprintf("Mount it for writing or, if it is mounted and only Cyrus uses it, run: chown %s %s && chmod u+rwx %[2]s", user, quoted)
	}

	// Changing a group such as sasl or ssl-cert would lock its members out.
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Gid != 0 && info.Mode()&0o050 != 0 {
		return fmt.Sprintf("Add the user to the group of %s, and restart Cyrus: usermod -aG %d %s", path, stat.Gid, user)
	}
	return fmt.Sprintf("Run: chgrp %s %s && chmod g=%s %[2]s", group, quoted, access)
}

func existingParent(path string) string {
	for !exists(path) {
		path = filepath.Dir(path)
	}
	return path
}
