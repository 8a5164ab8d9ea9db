package merge

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

const maxFiles = 100

// Server is the configuration of an installed Cyrus.
type Server struct {
	main, master *file            // imapd.conf and cyrus.conf
	files        map[string]*file // imapd.conf, includes and -C files, by every path that names them
	sections     []*syntax.Section
	entries      []*entry // those that Cyrus runs
}

type entry struct {
	syntax.Entry
	section cyrusconf.Section
	conf    *file
}

func (e *entry) has(flag string) bool { _, ok := e.Flags[flag]; return ok }

// cyrusTool matches the programs outside SERVICES whose -C names an imapd.conf, unlike that of tar.
var cyrusTool = regexp.MustCompile(`^((ctl|cyr|sync)_\w+|idled|expire|ipurge|squatter|reconstruct|quota|calalarmd|fetchnews|tls_prune|promstatsd)$`)

// Read reads both files and all that they refer to. It refuses syntax that Cyrus would reject or misread.
func Read(imapdConf, cyrusConf string) (s *Server, err error) {
	s = &Server{files: map[string]*file{}}
	if s.main, err = s.load(imapdConf, map[*file]bool{}); err != nil {
		return nil, err
	}
	if s.master, err = readFile(cyrusConf); err != nil {
		return nil, err
	}
	if s.sections, err = syntax.Sections(s.master.text); err != nil {
		return nil, fmt.Errorf("%s: %w", cyrusConf, err)
	}
	for _, section := range s.sections {
		if err := s.loadEntries(section); err != nil {
			return nil, err
		}
	}

	if first, second := s.duplicate(); first != nil {
		return nil, fmt.Errorf("%s:%d: %s is already set at %s:%d, and Cyrus rejects that: remove one", second.File, second.Line, second.Key, first.File, first.Line)
	}
	if s.value(scope{conf: s.main}, "configdirectory") == "" {
		return nil, fmt.Errorf("%s has no configdirectory: check that it is Cyrus's imapd.conf", imapdConf)
	}
	return s, nil
}

func (s *Server) loadEntries(section *syntax.Section) (err error) {
	if section.Flaw != "" {
		return fmt.Errorf("%s:%d: %s", s.master.path, section.Line, section.Flaw)
	}
	name := cyrusconf.Section(section.Name)
	if section.Ignored || !slices.Contains(sectionNames, name) {
		return nil
	}

	for _, parsed := range section.Entries {
		e := &entry{parsed, name, s.main}
		if e.Flaw != "" {
			return fmt.Errorf("%s:%d: %s", s.master.path, e.Line, e.Flaw)
		}
		if e.has("C") && (name == cyrusconf.Services || cyrusTool.MatchString(e.Program)) {
			if e.conf, err = s.load(e.Flags["C"], map[*file]bool{}); err != nil {
				return fmt.Errorf("%s:%d: %w", s.master.path, e.Line, err)
			}
		}
		s.entries = append(s.entries, e)
	}
	return nil
}

// load reads an imapd.conf and its includes.
func (s *Server) load(path string, seen map[*file]bool) (*file, error) {
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	f := s.files[resolved]
	if f == nil {
		if f, err = readOptions(path); err != nil {
			return nil, err
		}
	}
	s.files[path], s.files[resolved] = f, f

	switch {
	case seen[f]:
		return nil, fmt.Errorf("%s is included twice, and Cyrus rejects that: remove one @include", path)
	case len(s.files) > maxFiles:
		return nil, fmt.Errorf("the configuration has more than %d files: combine some", maxFiles)
	}
	seen[f] = true

	for _, o := range f.options {
		if o.Key != syntax.Include {
			continue
		}
		if _, err := s.load(o.Value, seen); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, o.Line, err)
		}
	}
	return f, nil
}

func readOptions(path string) (*file, error) {
	f, err := readFile(path)
	if err != nil {
		return nil, err
	}
	options, err := syntax.Options(path, f.text)
	if err != nil {
		return nil, err
	}

	for _, o := range options {
		if o.Flaw != "" {
			return nil, fmt.Errorf("%s:%d: %s", path, o.Line, o.Flaw)
		}
		f.options = append(f.options, &o)
	}
	return f, nil
}

// Paths returns every name by which a file was read.
func (s *Server) Paths() []string { return append(slices.Sorted(maps.Keys(s.files)), s.master.path) }

func (s *Server) optionFiles() []*file {
	return slices.Compact(slices.SortedFunc(maps.Values(s.files), func(a, b *file) int { return cmp.Compare(a.path, b.path) }))
}

// duplicate finds an option that is set twice, counting includes.
func (s *Server) duplicate() (first, second *syntax.Option) {
	for _, f := range s.optionFiles() {
		seen := map[string]*syntax.Option{}
		for _, o := range s.options(f) {
			if seen[o.Key] != nil {
				return seen[o.Key], o
			}
			seen[o.Key] = o
		}
	}
	return nil, nil
}

// InstalledIn returns a Host.Installed for a Cyrus that has its programs in these directories.
//
// Cyrus: verify_service_file in master.c.
func InstalledIn(dirs ...string) func(program string) bool {
	executable := func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Mode().IsRegular() && info.Mode()&0o100 != 0
	}
	return func(program string) bool {
		if filepath.IsAbs(program) {
			return executable(program)
		}
		return slices.ContainsFunc(dirs, func(dir string) bool { return executable(filepath.Join(dir, program)) })
	}
}
