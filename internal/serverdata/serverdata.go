// Package serverdata is what belongs to a Cyrus server as a whole, and what Cyrus does not replicate: the entries of cyr_deny,
// and the global Sieve scripts. `murderd sync-watch` reads and writes them, and the leader merges those of a pair.
//
// Cyrus's protocols cannot carry them. None has a command for the deny list, and since 3.6 ManageSieve and replication store
// scripts in a user's mailbox, while lmtpd reads global ones from files (sync_support.c, sync_sieve_upload; lmtp_sieve.c).
package serverdata

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"strings"

	"murder/internal/hostcall"
)

// The requests to sync-watch. The leader's calls to an agent have the same names and types.
const (
	Read  hostcall.Request[Query, Snapshot]  = "read-server-data"
	Write hostcall.Request[Update, struct{}] = "write-server-data"
)

// Item is a deny entry or a script. Its JSON is part of the protocol between releases, and digests of it are stored.
type Item struct {
	Services []byte `json:"services,omitempty"`
	Message  []byte `json:"message,omitempty"`

	Source   []byte `json:"source,omitzero"`
	Bytecode []byte `json:"bytecode,omitzero"`
	// Stale means that the source is newer, so lmtpd will compile it (sieve_db.c, sieve_script_rebuild).
	Stale bool `json:"stale,omitempty"`
}

// Items has the keys deny//USER and sieve/DOMAIN/NAME. The parts are escaped, because JSON carries only UTF-8.
type Items map[string]Item

func key(kind, domain, name string) string {
	return kind + "/" + url.PathEscape(domain) + "/" + url.PathEscape(name)
}

// Script returns the global script that a user of a domain includes by that name (lmtp_sieve.c, getinclude).
func (items Items) Script(domain, name string) (Item, bool) {
	item, ok := items[key("sieve", domain, name)]
	if !ok {
		item, ok = items[key("sieve", "", name)]
	}
	return item, ok
}

// Denied returns a user's deny entry.
func (items Items) Denied(user string) (Item, bool) {
	item, ok := items[key("deny", "", user)]
	return item, ok
}

func (items Items) digests() map[string]string {
	digests := map[string]string{}
	for key, item := range items {
		digests[key] = digest(item)
	}
	return digests
}

func digest[T Item | map[string]string](value T) string {
	data, _ := json.Marshal(value) // cannot fail for these types
	sum := sha256.Sum256(data)
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// Agreement is what a server had when it last matched a partner. It distinguishes a removed item from one that was never there.
type Agreement struct {
	Generation uint64            `json:"generation"`
	Sum        string            `json:"sum"`
	Digests    map[string]string `json:"digests,omitempty"`
}

// Query selects the large parts of a Snapshot. The zero value gets a summary.
type Query struct {
	Partner string `json:"partner,omitempty"` // all items, and the digests agreed with this partner
	Scripts bool   `json:"scripts,omitempty"` // the scripts
	User    string `json:"user,omitempty"`    // this user's deny entry
}

func (q Query) selects(itemKey string) bool {
	return q.Partner != "" || q.Scripts && strings.HasPrefix(itemKey, "sieve/") || itemKey == key("deny", "", q.User)
}

// Snapshot is a server's data.
type Snapshot struct {
	Server string               `json:"server"`
	Error  string               `json:"error,omitempty"` // why the rest is missing
	Sum    string               `json:"sum"`             // of all items
	Agreed map[string]Agreement `json:"agreed"`          // by partner
	Items  Items                `json:"items,omitempty"`
}

// Update replaces a server's items, unless they have changed since the snapshot with that Sum.
type Update struct {
	Sum        string `json:"sum"`
	Items      Items  `json:"items"`
	Partner    string `json:"partner"`
	Generation uint64 `json:"generation"`
	// Removed has the digests of items that the partner has yet to remove. They stay in the agreement, so that they do not return.
	Removed map[string]string `json:"removed,omitempty"`
}

// Merge returns the active server's update, given what each last agreed with the other. That server wins, except
// for items that it has never seen. What only the replica lacks is not removed, because it may have been lost.
func Merge(active, replica Items, ofActive, ofReplica Agreement) Update {
	have := active.digests()
	u := Update{Sum: digest(have), Items: Items{}, Removed: map[string]string{}, Generation: max(ofActive.Generation, ofReplica.Generation) + 1}
	maps.Copy(u.Items, active)

	restored := ofActive.Generation < ofReplica.Generation // the active server is from a backup, or was reinstalled
	for key, theirs := range replica.digests() {
		unchanged := have[key] == ofActive.Digests[key] // also if it has never had the item
		added := have[key] == "" && theirs != ofReplica.Digests[key]
		if unchanged && (added || restored) {
			u.Items[key] = replica[key]
		} else if have[key] == "" {
			u.Removed[key] = theirs
		}
	}
	return u
}
