package serverdata

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"murder/internal/atomicfile"
	"murder/internal/cyrushost"
)

// maxSnapshot leaves room in a frame of the cluster's transport.
const maxSnapshot = 3 << 20

// Store is the data on this host. Only its own configuration names paths and programs.
type Store struct {
	Tools  cyrushost.Tools
	Option func(name string) string // of imapd.conf
}

// storeMu keeps a snapshot from seeing half an update.
var storeMu sync.Mutex

// Dirs returns the directories that an update writes to.
func (s Store) Dirs() []string {
	return []string{s.Option("configdirectory"), filepath.Dir(s.denyPath()), s.sieveDir()}
}

func (s Store) statePath(name string) string {
	return filepath.Join(s.Option("configdirectory"), "murder", name)
}

// Read returns a snapshot.
func (s Store) Read(ctx context.Context, q Query) Snapshot {
	storeMu.Lock()
	defer storeMu.Unlock()
	hostname, _ := os.Hostname() // only a default
	server := cmp.Or(s.Option("servername"), hostname)
	items, agreed, err := s.load(ctx)
	if err != nil {
		return Snapshot{Server: server, Error: err.Error()}
	}

	snapshot := Snapshot{Server: server, Sum: digest(items.digests()), Agreed: agreed, Items: items}
	maps.DeleteFunc(items, func(key string, _ Item) bool { return !q.selects(key) })
	for partner, a := range agreed {
		if partner != q.Partner {
			agreed[partner] = Agreement{Generation: a.Generation, Sum: a.Sum}
		}
	}
	if data, _ := json.Marshal(snapshot); len(data) > maxSnapshot {
		return Snapshot{Server: server, Error: "they exceed 3 MiB, so make them equal by hand"}
	}
	return snapshot
}

func (s Store) load(ctx context.Context) (Items, map[string]Agreement, error) {
	items, agreed := Items{}, map[string]Agreement{}
	data, err := os.ReadFile(s.statePath("agreed.json"))
	if json.Unmarshal(data, &agreed) != nil || agreed == nil {
		agreed = map[string]Agreement{} // the next merge then removes nothing
	}
	return items, agreed, errors.Join(unlessMissing(err), s.readDenied(ctx, items), s.readScripts(items))
}

// Write applies an update. If it is interrupted, the next merge completes it.
func (s Store) Write(ctx context.Context, u Update, log *slog.Logger) error {
	storeMu.Lock()
	defer storeMu.Unlock()
	items, agreed, err := s.load(ctx)
	if err != nil {
		return err
	}
	have, want := items.digests(), u.Items.digests()
	if digest(have) != u.Sum {
		return errors.New("they changed during the copy")
	}

	keys := maps.Clone(have)
	maps.Copy(keys, want)
	var failure error // the first one: an item that cannot be written must not hold up the others
	for key := range keys {
		if have[key] == want[key] || ctx.Err() != nil {
			continue
		}
		// A routine edit needs no copy. But the partner may have lost a script, or never had this version.
		keep := want[key] == "" || have[key] != agreed[u.Partner].Digests[key]
		err := s.put(ctx, key, items[key], u.Items[key], want[key] == "", keep)
		log.Info("copying a change of the pair", "partner", u.Partner, "item", key, "removed", want[key] == "",
			"old_services", string(items[key].Services), "old_message", string(items[key].Message), "err", err)
		failure = cmp.Or(failure, err)
	}
	if err := cmp.Or(failure, ctx.Err()); err != nil {
		return err
	}

	maps.Copy(want, u.Removed)
	agreed[u.Partner] = Agreement{Generation: u.Generation, Sum: digest(want), Digests: want}
	data, _ := json.Marshal(agreed) // cannot fail for this type
	return writeFile(s.statePath("agreed.json"), data)
}

// put validates a key, which comes from another server, and writes or removes its item.
func (s Store) put(ctx context.Context, itemKey string, old, item Item, remove, keep bool) error {
	parts := append(strings.Split(itemKey, "/"), "", "")
	domain, _ := url.PathUnescape(parts[1]) // after an error, the key compares unequal below
	name, _ := url.PathUnescape(parts[2])

	switch {
	case name == "":
	case itemKey == key("deny", "", name) && !strings.ContainsAny(name, "\t\n"):
		return s.writeDenied(ctx, name, item, remove)
	case itemKey == key("sieve", domain, name) && !strings.Contains(domain+name, "/") && domain != "." && domain != "..":
		if keep {
			if err := writeScript(s.statePath("replaced/"+digest(old)), name, old); err != nil {
				return err
			}
		}
		return writeScript(s.globalDir(domain), name, item)
	}
	return fmt.Errorf("%.100q is not a valid name", itemKey)
}

func writeFile(path string, data []byte) error {
	if err := atomicfile.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	write := atomicfile.Write
	if os.Geteuid() == 0 {
		write = atomicfile.Edit // for Cyrus's user, who owns the directory
	}
	_, err := write(path, 0o600, func(w io.Writer) error { _, err := w.Write(data); return err })
	return err
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
