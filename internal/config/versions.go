package config

import (
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"murder/internal/textfile"
)

// released has the keys that each released version knows: a line with its number and any other names, then the keys
// that it brought, then a blank line.
// `make surface RELEASE=NAME` adds a version.
//
//go:embed versions.txt
var released string

// keysOf returns the keys that a version knows; nil if the version is not known here.
func keysOf(version string) (keys []string, versions []string) {
	version = strings.NewReplacer("-dirty", "", "+dirty", "").Replace(version)
	for part := range strings.SplitSeq(strings.TrimSpace(released), "\n\n") {
		lines := strings.Split(part, "\n")
		names := strings.Fields(lines[0])
		keys, versions = append(keys, lines[1:]...), append(versions, names[0])
		if slices.Contains(names, strings.TrimPrefix(version, "v")) {
			return keys, versions
		}
	}
	return nil, versions
}

// Sets reports whether a valid file has a key, even with its default value.
func Sets(file, key string) bool {
	data, err := textfile.Read(file)
	_, found := positions(data)[key]
	return err == nil && found
}

// UnknownTo names the keys of a file, which this version can use, that another version does not know and would not start with.
func UnknownTo(version, file string) (Problems, error) {
	keys, versions := keysOf(version)
	if keys == nil {
		return nil, fmt.Errorf("the keys of version %q are unknown: want %s (murderd --version prints a program's version)", version, strings.Join(versions, ", "))
	}
	data, err := textfile.ReadRaw(file)
	if err == nil {
		data, err = textfile.Decode(data)
	}
	if err != nil {
		return nil, err
	}
	var tree map[string]any
	if err := toml.Unmarshal(data, &tree); err != nil {
		return nil, err
	}
	var problems Problems
	places := positions(data)
	strangers(tree, nil, keys, func(path []string) {
		at, ok := places[keyPath(path)]
		for key, below := range places { // a table may stand there only as a part of another's name
			if !ok && strings.HasPrefix(key, keyPath(path)+".") && (at.Line == 0 || below.Line < at.Line) {
				at = below
			}
		}
		problems = append(problems, Problem{File: file, Line: at.Line, Column: at.Column, Key: keyPath(path),
			Message: "version " + version + " does not know this key and will not start with it"})
	})
	return problems, nil
}

// strangers finds what is not among the keys. Of a table without any known key it finds the table only.
func strangers(tree map[string]any, above, keys []string, found func(path []string)) {
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		path := append(slices.Clone(above), name)
		key := generic(path)
		sub, table := tree[name].(map[string]any)
		switch {
		case !slices.ContainsFunc(keys, func(k string) bool { return k == key || strings.HasPrefix(k, key+".") }):
			found(path)
		case table:
			strangers(sub, path, keys, found)
		}
	}
}

// generic is a key as it stands in lists of keys: with NAME where the operator chooses a name.
func generic(path []string) string {
	path = slices.Clone(path)
	for i := range path {
		if t, ok := typeOf(path[:i]); ok && t.Kind() == reflect.Map {
			path[i] = sample
		}
	}
	return strings.Join(path, ".")
}

// keysFile, in the data directory, has all keys that a version knew which has run there. Who goes back to this version
// has perhaps set some that are newer: they are passed over. Anything else that is unknown is a mistake.
const keysFile = "config-keys"

// Remember keeps the keys of this version for an older one that may come after it.
func (c *Config) Remember() error {
	keys := newerKeys(c.Node.DataDir)
	before := len(keys)
	all := reflect.ValueOf(*withSamples(Default(c.Node.Role)))
	walk(all, all, nil, "", func(e entry) {
		if key := strings.Join(e.key, "."); !e.table && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	})
	if len(keys) == before {
		return nil
	}
	slices.Sort(keys)
	err := os.WriteFile(filepath.Join(c.Node.DataDir, keysFile), []byte(strings.Join(keys, "\n")+"\n"), 0o644)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the node has never been a member: nothing is there to go back to
	}
	return err
}

// newerKeys reads what Remember has written; nothing if there is nothing.
func newerKeys(dir string) []string {
	data, err := os.ReadFile(filepath.Join(dir, keysFile))
	if err != nil {
		return nil
	}
	return strings.Fields(string(data))
}

// passedOver reports whether a key that this version does not know is, or holds, one of a newer version. Where the operator
// has chosen a name the newer one has NAME.
func passedOver(path, newer []string) bool {
	return slices.ContainsFunc(newer, func(key string) bool {
		parts := strings.Split(key, ".")
		if len(path) > len(parts) {
			return false
		}
		for i, part := range path {
			if parts[i] != part && parts[i] != sample {
				return false
			}
		}
		return true
	})
}
