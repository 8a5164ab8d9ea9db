package config

import "slices"

// BackendIdentities returns the names by which this node logs in at backends.
func (c *Config) BackendIdentities() []string {
	names := []string{c.Backends.Default.Authname, c.Move.Authname}
	for _, b := range c.Backends.Servers {
		names = append(names, b.Authname)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
