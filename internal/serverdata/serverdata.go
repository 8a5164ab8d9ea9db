// Package serverdata is what belongs to a Cyrus server as a whole, and what Cyrus does not replicate: the entries of cyr_deny,
// and the global Sieve scripts. `murderd sync-watch` reads and writes them, and the leader merges those of a pair.
//
// Cyrus's protocols cannot carry them. None has a command for the deny list, and since 3.6 ManageSieve and replication store
// scripts in a user's mailbox, while lmtpd reads global ones from files (sync_support.c, sync_sieve_upload; lmtp_sieve.c).
package serverdata

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"

	"murder/internal/hostcall"
)

// The requests to sync-watch. The leader's calls to an agent have the same names and types.
const (
	Read  hostcall.Request[struct{}, Snapshot] = "read-server-data"
	Write hostcall.Request[Update, struct{}]   = "write-server-data"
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

func digest[T Item | Items](value T) string {
	data, _ := json.Marshal(value) // cannot fail for these types
	return fmt.Sprintf("%.16x", sha256.Sum256(data))
}

// Agreement is what a server had after its last update for a partner. Each update has a higher generation.
type Agreement struct {
	Generation uint64 `json:"generation"`
	Sum        string `json:"sum"`
}

// Snapshot is a server's data.
type Snapshot struct {
	Server string               `json:"server"`
	Error  string               `json:"error,omitempty"` // why Items is missing
	Sum    string               `json:"sum"`             // of Items, even if they are too large to send
	Agreed map[string]Agreement `json:"agreed"`          // by partner
	Items  Items                `json:"items"`
}

// Update replaces a server's items, unless they have changed since the snapshot with that Sum.
type Update struct {
	Sum        string `json:"sum"`
	Items      Items  `json:"items"`
	Partner    string `json:"partner"`
	Generation uint64 `json:"generation"`
}

// Merge returns the items for both servers of a pair, given what each last agreed with the other. Normally they are the active one's.
func Merge(active, replica Snapshot, ofActive, ofReplica Agreement) Items {
	switch {
	case ofActive.Generation == 0: // a new pair, or a reinstalled server: what it lacks was never removed
		both := Items{}
		maps.Copy(both, replica.Items)
		maps.Copy(both, active.Items)
		return both
	case ofActive.Generation < ofReplica.Generation && active.Sum == ofActive.Sum && replica.Sum == ofReplica.Sum:
		return replica.Items // the active server is from a backup, and neither has been edited since
	}
	return active.Items
}
