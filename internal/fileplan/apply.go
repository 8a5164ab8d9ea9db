package fileplan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"murder/internal/atomicfile"
)

const backupSuffix = ".before-murder"

// Apply replaces the files in order, each atomically. After an error, call Restore or apply a new plan.
func (p *Plan) Apply() error {
	for _, c := range p.changes {
		now, err := readState(c.target)
		if err != nil {
			return err
		}
		if now != c.from {
			return fmt.Errorf("%s was modified after the changes were planned: run the command again", c.Path)
		}
	}

	for _, c := range p.changes {
		if err := p.apply(c); err != nil {
			return fmt.Errorf("writing %s: %w", c.Path, err)
		}
	}
	return nil
}

func (p *Plan) apply(c change) error {
	o, err := p.record(c)
	if err != nil {
		return err
	}

	if err := mkdirAll(filepath.Dir(c.target)); err != nil {
		return err
	}
	if err := atomicfile.WriteOwned(c.target, c.to.mode, c.to.uid, c.to.gid, c.Content); err != nil {
		return err
	}

	// The backup may hold the very secret that the new mode protects.
	if o.Backup != "" && (c.Secret || c.from.content == c.to.content) {
		return os.Chmod(o.Backup, o.Mode&0o700)
	}
	return nil
}

// record saves what is needed to undo a change.
func (p *Plan) record(c change) (o *original, err error) {
	o = p.journal.find(c.target)
	if o == nil {
		o = &original{Path: c.target}
		p.journal.Files = append(p.journal.Files, o)
		if c.from.exists {
			o.Mode, o.Digest = c.from.mode, c.from.digest()
		}
	}

	if o.inPlace(c.from) {
		o.Backup, err = backUp(c.target)
	} else {
		err = o.keepEdits(c.from)
	}
	if err != nil {
		return nil, fmt.Errorf("keeping the old file: %w", err)
	}

	o.Written = append(o.Written, c.to.digest())
	p.journal.Dirs = append(p.journal.Dirs, missingDirs(filepath.Dir(c.target))...)
	return o, p.journal.save()
}

// inPlace reports whether the original has no backup because it was not replaced yet, or was restored already.
func (o *original) inPlace(now state) bool {
	_, err := os.Lstat(o.Backup)
	return errors.Is(err, fs.ErrNotExist) && now.exists && now.digest() == o.Digest
}

// keepEdits makes a further backup of a file that someone else has edited since Apply.
func (o *original) keepEdits(now state) error {
	if !now.exists || now.digest() == o.Digest || slices.Contains(o.Written, now.digest()) {
		return nil
	}
	_, err := backUp(o.Path)
	return err
}

// backUp uses a hard link, which cannot overwrite a file and has the same owner, mode, ACL and security label.
func backUp(path string) (string, error) {
	name := path + backupSuffix
	for n := 2; ; n++ {
		err := os.Link(path, name)
		if err == nil {
			return name, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return "", err
		}
		name = fmt.Sprintf("%s%s.%d", path, backupSuffix, n)
	}
}

// Backups returns the paths of the original files.
func (p *Plan) Backups() (paths []string) {
	for _, o := range p.journal.Files {
		if o.Backup != "" {
			paths = append(paths, o.Backup)
		}
	}
	return paths
}

// Commit makes the changes final. The backups remain.
func (p *Plan) Commit() error { return remove(p.journal.path) }

// Restore undoes every Apply since the last Commit. It restores as many files as it can, and can be repeated.
func (p *Plan) Restore() error {
	j, err := readJournal(p.journal.path)
	if err != nil {
		return err
	}

	var errs []error
	for _, o := range slices.Backward(j.Files) {
		if err := o.restore(); err != nil {
			errs = append(errs, fmt.Errorf("restoring %s: %w", o.Path, err))
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}

	for _, dir := range slices.Backward(j.Dirs) {
		os.Remove(dir) // a directory with other files stays
	}
	p.journal = journal{path: j.path}
	return remove(j.path)
}

func (o *original) restore() error {
	now, err := readState(o.Path)
	if err != nil || o.inPlace(now) {
		return err
	}
	if err := o.keepEdits(now); err != nil {
		return err
	}
	if o.Backup == "" {
		return remove(o.Path)
	}

	backup, err := readState(o.Backup)
	if err != nil {
		return err
	}
	if !backup.exists {
		return fmt.Errorf("its backup %s is missing", o.Backup)
	}
	if err := os.Chmod(o.Backup, o.Mode); err != nil {
		return err
	}
	if err := atomicfile.Rename(o.Backup, o.Path); err != nil {
		return err
	}
	return remove(o.Backup) // rename(2) keeps both names if the file was never replaced
}
