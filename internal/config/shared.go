package config

import (
	"reflect"
	"slices"
	"strings"
)

// sharedRule marks keys that must have the same value on several nodes.
type sharedRule struct {
	keys []string // a table stands for all of its keys
	on   func(*Config) bool
	// alsoIfSet includes any other node that has changed the key from its default.
	alsoIfSet bool

	addressing, advisory, private bool // see Shared
}

// sharedRules lists all keys that nodes compare. For a key, the first required and the first advisory rule apply.
var sharedRules = []sharedRule{
	{on: (*Config).Serves, alsoIfSet: true, addressing: true, keys: []string{"namespace.virtdomains", "namespace.defaultdomain"}},
	{on: (*Config).Serves, addressing: true, keys: []string{"namespace.unixhierarchysep", "namespace.username_tolower"}},
	{on: (*Config).Serves, keys: []string{"namespace"}},
	{on: resolvesAddresses, addressing: true, keys: []string{"lmtp.postuser", "lmtp.downcase_rcpt"}},
	{on: resolvesAddresses, keys: []string{"lmtp.catchall", "lmtp.unknown_user_backend", "lmtp.fuzzy_mailbox_match", "lmtp.defer_unknown"}},
	{on: serves("socketmap"), keys: []string{"socketmap.domains"}},
	{on: serves("nntp"), keys: []string{"nntp.newsprefix"}},
	{on: serves("imap"), advisory: true, keys: []string{"imap.autocreate", "imap.placement", "imap.placement_full_at", "imap.place_on"}},
	{on: serves("imap"), advisory: true, private: true, keys: []string{"imap.place"}},
	{on: (*Config).Serves, advisory: true, private: true, keys: []string{"users.admins", "users.admin_scope", "users.proxies", "lmtp.admins"}},

	{on: (*Config).Votes, keys: []string{
		"cluster.voters", "cluster.promote_after", "cluster.auto_finalize", "cluster.cleanup_dead_servers", "reconcile",
		"move.settle", "move.keep", "move.rate", "move.retry_delay", "move.timeout", "replication.timeout",
	}},
	{on: (*Config).Votes, private: true, keys: []string{"move.authname", "migration.master", "migration.frontends"}},
	{on: (*Config).Votes, advisory: true, private: true, keys: []string{"failover.fence_exec"}},
	{on: (*Config).VotesAndServesMUPDATE, private: true, keys: []string{"mupdate.identities", "mupdate.peers"}},
	{on: servesBackends, alsoIfSet: true, keys: []string{"cluster.timing"}},
	{on: servesBackends, keys: []string{
		"mupdate.strict_rfc", "mupdate.deny_unknown_delete", "mupdate.deny_unbound_delete", "mupdate.complete_transfer", "mupdate.conflict_brake",
	}},
	{on: servesBackends, advisory: true, keys: []string{"namespace.defaultdomain"}},
}

func serves(protocol string) func(*Config) bool {
	return func(c *Config) bool { return c.Serves() && c.Listens(protocol) }
}

func resolvesAddresses(c *Config) bool { return serves("lmtp")(c) || serves("socketmap")(c) }
func servesBackends(c *Config) bool    { return c.Node.Role != Frontend }

// VotesAndServesMUPDATE reports whether the node is one of the coordinators among which a backend fails over.
func (c *Config) VotesAndServesMUPDATE() bool { return c.Votes() && c.Listens("mupdate") }

// Shared is a setting that other nodes should have too.
type Shared struct {
	Key   string
	Value string // equal for equivalent settings

	Addressing bool // it decides which mailbox an address names; no such key is reloadable or private
	Advisory   bool // a difference can be intended
	Private    bool // the value must not leave the node
}

// Shared returns the settings that this node compares with other nodes.
func (c *Config) Shared() (list []Shared) {
	keys, values := comparableValues(c)
	_, defaults := comparableValues(Default(c.Node.Role))

	for _, key := range keys {
		for _, advisory := range []bool{false, true} {
			r, ok := sharedRuleFor(key, advisory)
			if ok && (r.on(c) || r.alsoIfSet && values[key] != defaults[key]) {
				list = append(list, Shared{Key: key, Value: values[key], Addressing: r.addressing, Advisory: advisory, Private: r.private})
			}
		}
	}
	return list
}

// SharedWithAgents returns the keys that an agent must set to agree with this coordinator, with values for Set.
func (c *Config) SharedWithAgents() map[string]string {
	_, values := comparableValues(c)
	changed := map[string]string{}
	for _, s := range Default(Agent).Shared() {
		if values[s.Key] != s.Value {
			changed[s.Key] = values[s.Key]
		}
	}
	return changed
}

func sharedRuleFor(key string, advisory bool) (sharedRule, bool) {
	table, _, _ := strings.Cut(key, ".")
	for _, r := range sharedRules {
		if r.advisory == advisory && (slices.Contains(r.keys, key) || slices.Contains(r.keys, table)) {
			return r, true
		}
	}
	return sharedRule{}, false
}

// comparableValues returns every key of the form SECTION.NAME. The value of a nested table is all that it holds, except
// for passwords and the names of files.
func comparableValues(c *Config) (keys []string, values map[string]string) {
	all := reflect.ValueOf(*withSamples(Default(c.Node.Role)))
	walk(all, all, nil, "", func(e entry) {
		if !e.table {
			keys = append(keys, keyPath(e.key[:2]))
		}
	})

	values = map[string]string{}
	walk(reflect.ValueOf(*c), all, nil, "", func(e entry) {
		switch key := keyPath(e.key); {
		case e.table:
			if len(e.key) > 2 {
				values[keyPath(e.key[:2])] += key + "\n"
			}
		case len(e.key) == 2:
			values[key] = comparableValue(key, e.value)
		case e.value.IsZero(), literal(e.value) == "[]": // an older version may lack the key
		case !strings.HasSuffix(key, ".password") && !strings.HasSuffix(key, "_file"):
			values[keyPath(e.key[:2])] += key + "=" + comparableValue(key, e.value) + "\n"
		}
	})
	return slices.Compact(keys), values
}

// comparableValue ignores the order of lists and the case of domains.
func comparableValue(key string, v reflect.Value) string {
	fold := func(s string) string { return s }
	if key == "namespace.defaultdomain" || key == "socketmap.domains" {
		fold = strings.ToLower
	}
	if v.Kind() != reflect.Slice {
		return fold(literal(v))
	}

	var items []string
	for _, item := range v.Seq2() {
		items = append(items, fold(literal(item)))
	}
	slices.Sort(items)
	return "[" + strings.Join(items, ", ") + "]"
}
