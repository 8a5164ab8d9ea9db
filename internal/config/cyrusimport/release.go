package cyrusimport

import (
	"slices"

	"murder/internal/cyrusadmin"
)

// UnsetNaming returns those options that a file leaves to a default which was off before Cyrus 3.0, and is on since
// (lib/imapoptions). The wrong default would change the name of every folder.
func UnsetNaming(options []Option) []string {
	return slices.DeleteFunc([]string{"altnamespace", "unixhierarchysep"}, func(name string) bool {
		return slices.ContainsFunc(options, func(o Option) bool { return o.Key == name })
	})
}

// WithDefaultsOf adds the defaults of an older release to its options. version may be empty.
func WithDefaultsOf(version string, options []Option) []Option {
	if !cyrusadmin.ParseVersion(version).OlderSeries(cyrusadmin.Version{3, 0}) {
		return options
	}

	for _, name := range UnsetNaming(options) {
		options = append(slices.Clip(options), Option{Key: name, Value: "no", File: "the defaults of Cyrus " + version})
	}
	return options
}
