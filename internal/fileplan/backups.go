package fileplan

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var backupNumber = regexp.MustCompile(`^(\.\d+)?$`)

// FirstBackup returns where the first plan that changed a file has kept it. That file may not exist.
func FirstBackup(path string) (string, error) {
	target, err := resolve(path)
	return target + backupSuffix, err
}

// AllBackups returns the backups that any plan has made of a file.
func AllBackups(path string) (paths []string, err error) {
	first, err := FirstBackup(path)
	if err != nil {
		return nil, err
	}

	entries, err := os.ReadDir(filepath.Dir(first))
	for _, e := range entries {
		if number, ok := strings.CutPrefix(e.Name(), filepath.Base(first)); ok && backupNumber.MatchString(number) {
			paths = append(paths, first+number)
		}
	}
	return paths, err
}

// HasSecret reports whether Diff would mask a part of a line.
func HasSecret(line string) bool {
	_, found := cutSecret(line)
	return found
}
