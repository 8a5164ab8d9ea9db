package serverdata

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"murder/internal/cyrusconf/syntax"
	"murder/internal/textfile"
)

func (s Store) sieveDir() string { return cmp.Or(s.Option("sievedir"), "/usr/sieve") }

// globalDir follows Cyrus: user.c, user_sieve_path_byname, and util.c, dir_hash_c. The hash can differ within a pair.
func (s Store) globalDir(domain string) string {
	if domain == "" {
		return filepath.Join(s.sieveDir(), "global")
	}

	hash := domain[0] | 0x20 // lower case
	if full, _ := syntax.Switch(s.Option("fulldirhash")); full {
		var n uint32
		label, _, _ := strings.Cut(domain, ".")
		for _, c := range []byte(label) {
			n = n<<3 ^ n>>5 ^ uint32(c)
		}
		hash = 'A' + byte(n%23)
	} else if hash < 'a' || hash > 'z' {
		hash = 'q'
	}
	return filepath.Join(s.sieveDir(), "domain", string(hash), domain, "global")
}

// readScripts fails on anything unreadable, which would otherwise count as removed.
func (s Store) readScripts(items Items) (failure error) {
	list := func(dir ...string) []os.DirEntry {
		entries, err := os.ReadDir(filepath.Join(dir...))
		if !errors.Is(err, syscall.ENOTDIR) {
			failure = cmp.Or(failure, unlessMissing(err))
		}
		return entries
	}
	domains := []string{""}
	for _, hash := range list(s.sieveDir(), "domain") {
		for _, domain := range list(s.sieveDir(), "domain", hash.Name()) {
			domains = append(domains, domain.Name())
		}
	}

	for _, domain := range domains {
		dir := s.globalDir(domain)
		for _, file := range list(dir) {
			ext := filepath.Ext(file.Name())
			name := strings.TrimSuffix(file.Name(), ext)
			if name == "" || ext != ".script" && ext != ".bc" {
				continue
			}
			source, edited, err1 := readDated(filepath.Join(dir, name+".script"))
			bytecode, compiled, err2 := readDated(filepath.Join(dir, name+".bc"))
			failure = cmp.Or(failure, err1, err2)
			if source != nil || bytecode != nil {
				items[key("sieve", domain, name)] = Item{Source: source, Bytecode: bytecode, Stale: bytecode != nil && compiled < edited}
			}
		}
	}
	return failure
}

// readDated returns nil only for a missing file. The time is in seconds, as Cyrus compares it.
func readDated(path string) (data []byte, modified int64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, 0, unlessMissing(err)
	}
	data, err = textfile.ReadRaw(path)
	return append([]byte{}, data...), info.ModTime().Unix(), err
}

// writeScript writes the bytecode last, so that Cyrus takes it as current. It removes the files that the item lacks.
func writeScript(dir, name string, item Item) error {
	for i, data := range [][]byte{item.Source, item.Bytecode} {
		path := filepath.Join(dir, name+[]string{".script", ".bc"}[i])
		if info, err := os.Lstat(path); err == nil && (data == nil || !info.Mode().IsRegular()) { // a link may lead to another script
			if err := os.Remove(path); err != nil {
				return err
			}
		}
		if data != nil {
			if err := writeFile(path, data); err != nil {
				return err
			}
		}
	}
	if item.Stale {
		return os.Chtimes(filepath.Join(dir, name+".bc"), time.Time{}, time.Unix(1, 0))
	}
	return nil
}
