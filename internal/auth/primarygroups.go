package auth

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"murder/internal/textfile"
)

// primaryGroups is a file in the form of /etc/passwd. A group file does not list the users whose primary group it is.
//
// Cyrus: auth_unix.c passes pw_gid to getgrouplist.
type primaryGroups struct {
	watched
	numbers atomic.Pointer[map[string]string] // group number by user
}

func isSystemGroups(path string) bool { return filepath.Clean(path) == "/etc/group" }

// AddPrimary adds the primary groups from a passwd file. An empty path means /etc/passwd for /etc/group, and no file
// otherwise. Call it before g is used.
func (g *GroupFile) AddPrimary(path string, canonical func(string) (string, error)) error {
	if path == "" && isSystemGroups(g.path) {
		path = "/etc/passwd"
	}
	if path == "" {
		return nil
	}
	p := &primaryGroups{watched: watched{path: path, what: "passwd", log: g.log}}
	p.load = func(text []byte, _ os.FileInfo) error {
		numbers := make(map[string]string)
		for _, line := range textfile.Lines(text) {
			fields := strings.Split(line, ":")
			if len(fields) < 4 {
				continue
			}
			// As with getpwnam, the first entry counts, and "Hugo" is not the user hugo.
			if user, err := canonical(fields[0]); err == nil && user == fields[0] && numbers[user] == "" {
				numbers[user] = fields[3]
			}
		}
		p.numbers.Store(&numbers)
		return nil
	}
	if err := p.Reload(); err != nil {
		return err
	}
	g.primary = p
	return nil
}

// of returns the number of a user's primary group, or "".
func (p *primaryGroups) of(user string) string {
	p.look()
	return (*p.numbers.Load())[user]
}

// groupNames returns the first name of each group number in a group file, as getgrgid does.
func groupNames(text []byte) *map[string]string {
	names := make(map[string]string)
	for _, line := range textfile.Lines(text) {
		if fields := strings.Split(line, ":"); len(fields) == 4 && fields[2] != "" && names[fields[2]] == "" {
			names[fields[2]] = strings.TrimSpace(fields[0])
		}
	}
	return &names
}
