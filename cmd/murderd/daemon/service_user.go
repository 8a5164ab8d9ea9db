package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"murder/internal/config"
	"murder/internal/textfile"
)

// unitDirs are where systemd looks for units; the first has the last word (systemd.unit(5)).
var unitDirs = []string{"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}

const unitName = "murderd.service"

// runsAs is who the daemon runs as, by name or number: User=, Group= and SupplementaryGroups= of systemd.exec(5).
type runsAs struct {
	user, group string
	more        []string
	openFiles   string // LimitNOFILE=
}

// readUnit reads the daemon's unit and its drop-ins. The user is "" without a unit, or where it names none.
func readUnit(dirs []string) (r runsAs) {
	unit := ""
	dropIns := make(map[string]string)
	for _, dir := range slices.Backward(dirs) {
		if file := filepath.Join(dir, unitName); exists(file) {
			unit = file
		}
		found, _ := filepath.Glob(filepath.Join(dir, unitName+".d", "*.conf")) // fails only for a bad pattern
		for _, file := range found {
			dropIns[filepath.Base(file)] = file
		}
	}
	files := []string{unit}
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		files = append(files, dropIns[name])
	}
	for _, file := range files {
		text, err := textfile.ReadRaw(file)
		if err != nil {
			continue // there is none, or systemd could not read it either
		}
		for line := range strings.Lines(string(text)) {
			key, value, _ := strings.Cut(line, "=")
			value = strings.TrimSpace(value)
			switch strings.TrimSpace(key) {
			case "User":
				r.user = value
			case "LimitNOFILE":
				r.openFiles = value
			case "Group":
				r.group = value
			case "SupplementaryGroups":
				if r.more = append(r.more, strings.Fields(value)...); value == "" {
					r.more = nil
				}
			}
		}
	}
	return r
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// numbers finds the user's number and those of its groups, the main one first.
func (r runsAs) numbers() (uid int, gids []int, err error) {
	u, err := user.Lookup(r.user)
	if errors.As(err, new(user.UnknownUserError)) {
		if byID, idErr := user.LookupId(r.user); idErr == nil {
			u, err = byID, nil
		}
	}
	if err != nil {
		return 0, nil, err
	}
	groups, err := u.GroupIds()
	if err != nil {
		return 0, nil, err
	}
	main := u.Gid
	if r.group != "" {
		main = r.group
	}
	for _, name := range slices.Concat([]string{main}, groups, r.more) {
		if g, err := user.LookupGroup(name); err == nil {
			name = g.Gid
		}
		gid, err := strconv.Atoi(name)
		if err != nil {
			return 0, nil, user.UnknownGroupError(name)
		}
		gids = append(gids, gid)
	}
	uid, err = strconv.Atoi(u.Uid)
	return uid, gids, err
}

// judgeAs makes this process that user, by default the one that the daemon's unit names: what the daemon may read and
// write is then the system's word, not a guess from modes and owners. note says why it stays who it is.
func judgeAs(name string) (note string, err error) {
	r := readUnit(unitDirs)
	asked := name != ""
	if asked && name != r.user {
		r = runsAs{user: name}
	}
	if r.user == "" {
		return "", nil
	}
	uid, gids, err := r.numbers()
	switch {
	case err != nil && asked:
		return "", err
	case err != nil:
		return fmt.Sprintf("checked as the current user: murderd will run as %s, and %v", r.user, err), nil
	case uid == os.Geteuid():
		return "", nil
	case os.Geteuid() != 0 && asked:
		return "", fmt.Errorf("only root can check as user %s", r.user)
	case os.Geteuid() != 0:
		return fmt.Sprintf("checked as the current user: murderd will run as %s; run the check as root to test that user's permissions", r.user), nil
	}
	if err := errors.Join(syscall.Setgroups(gids), syscall.Setgid(gids[0]), syscall.Setuid(uid)); err != nil {
		return "", fmt.Errorf("becoming user %s: %w", r.user, err)
	}
	return "", nil
}

// unwritable names what the configuration wants written, and this user cannot write. What is not there yet is made by
// the unit or by murderd itself.
func unwritable(c *config.Config) (problems []error) {
	check := func(key, path, purpose string) {
		if path != "" && errors.Is(unix.Access(path, unix.W_OK), fs.ErrPermission) {
			problems = append(problems, fmt.Errorf("%s: %s cannot %s %s: change its owner to that user (chown)", key, whoami(), purpose, path))
		}
	}
	_ = filepath.WalkDir(c.Node.DataDir, func(path string, _ fs.DirEntry, _ error) error {
		if check("node.data_dir", path, "write to"); len(problems) > 0 {
			return filepath.SkipAll // one is enough: root may have run murderd there
		}
		return nil
	})
	check("backup.dir", c.Backup.Dir, "write to")
	check("backup.mail.repository", c.Backup.Mail.Repository, "write to")
	check("lmtp.spool_dir", c.LMTP.SpoolDir, "write to")
	check("users.saslauthd", c.Users.Saslauthd, "connect to")
	sockets := map[string][]string{"admin.socket": {c.Admin.Socket}, "lmtp.listen": c.LMTP.Listen, "lmtp.listen_trusted": c.LMTP.ListenTrusted, "socketmap.listen": c.Socketmap.Listen,
		"smtp_auth.socket": c.SMTPAuth.Addrs()}
	for _, key := range slices.Sorted(maps.Keys(sockets)) {
		for _, addr := range sockets[key] {
			if strings.HasPrefix(addr, "/") {
				check(key, filepath.Dir(addr), "create sockets in")
			}
		}
	}
	return problems
}

func whoami() string {
	id := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(id); err == nil { // user.Current remembers who it was
		id = u.Username
	}
	return "user " + id
}
