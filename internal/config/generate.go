package config

import (
	"reflect"
	"slices"
	"strings"
)

// This file has what a program needs to generate a configuration.

// ServerMechs returns the SASL mechanisms that clients can use here.
func ServerMechs() []string { return slices.Clone(serverMechs) }

// ClientMechs returns the SASL mechanisms that frontends can use at backends.
func ClientMechs() []string { return slices.Clone(clientMechs) }

// ListLiteral writes a list as TOML.
func ListLiteral(list []string) string { return literal(reflect.ValueOf(list)) }

// AddListener adds an address to a list, so that no two addresses in it overlap.
func AddListener(list []string, addr string) []string {
	if slices.ContainsFunc(list, func(other string) bool { return covers(other, addr) }) {
		return list
	}
	return append(slices.DeleteFunc(list, func(other string) bool { return covers(addr, other) }), addr)
}

// ResetInvalid sets invalid keys to their defaults and returns their problems. A key that names a missing or
// unreadable file keeps its value: the configuration may be for another host.
func (c *Config) ResetInvalid() (reset Problems) {
	for _, p := range c.validate() {
		if p.Hint != missingHint && p.Hint != unreadableHint && c.reset(p.Key) {
			reset = append(reset, p)
		}
	}
	return reset
}

// reset sets a key to its default, and reports whether the key exists.
func (c *Config) reset(key string) bool {
	value, def := reflect.ValueOf(c).Elem(), reflect.ValueOf(Default(c.Node.Role)).Elem()
	for part := range strings.SplitSeq(key, ".") {
		if value.Kind() != reflect.Struct {
			return false
		}
		f, ok := field(value.Type(), part)
		if !ok {
			return false
		}
		value, def = value.FieldByIndex(f.Index), def.FieldByIndex(f.Index)
	}
	value.Set(def)
	return true
}
