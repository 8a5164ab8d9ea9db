package fileplan

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"murder/internal/atomicfile"
	"murder/internal/textfile"
)

// journal lists what Restore must undo.
type journal struct {
	path  string
	Files []*original `json:"files"`
	Dirs  []string    `json:"created_directories"`
}

// original is a file as it was before the first Apply.
type original struct {
	Path    string      `json:"path"`
	Backup  string      `json:"backup"`
	Mode    fs.FileMode `json:"mode"`
	Digest  string      `json:"sha256"` // empty if the file did not exist
	Written []string    `json:"written_sha256"`
}

func readJournal(path string) (journal, error) {
	j := journal{path: path}
	data, err := textfile.ReadRaw(path)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err != nil {
		return j, err
	}

	if err := json.Unmarshal(data, &j); err != nil {
		return j, fmt.Errorf("%s, the record of an interrupted run, is corrupt (%w): remove it; the old files remain as *%s", path, err, backupSuffix)
	}
	return j, nil
}

func (j *journal) find(path string) *original {
	for _, o := range j.Files {
		if o.Path == path {
			return o
		}
	}
	return nil
}

func (j *journal) save() error {
	data, err := json.MarshalIndent(j, "", "  ")
	if err != nil {
		return err
	}
	if err := mkdirAll(filepath.Dir(j.path)); err != nil {
		return err
	}
	return atomicfile.WriteOwned(j.path, 0o600, -1, -1, data)
}

// missingDirs returns dir and its parents as far as they do not exist, outermost first.
func missingDirs(dir string) []string {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return append(missingDirs(filepath.Dir(dir)), dir)
}

// mkdirAll ignores the umask, which could keep a service from reaching its files.
func mkdirAll(dir string) error {
	for _, dir := range missingDirs(dir) {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		if err := os.Chmod(dir, 0o755); err != nil {
			return err
		}
	}
	return nil
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
