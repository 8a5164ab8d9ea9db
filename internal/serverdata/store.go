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

func (s Store) statePath(name string) string {
	return filepath.Join(s.Option("configdirectory"), "murder", name)
}

// Read returns a snapshot.
func (s Store) Read(ctx context.Context) Snapshot {
	storeMu.Lock()
	defer storeMu.Unlock()

	snapshot, err := s.load(ctx)
	if err != nil {
		return Snapshot{Server: snapshot.Server, Error: err.Error()}
	}
	if data, _ := json.Marshal(snapshot); len(data) > maxSnapshot {
		snapshot.Items, snapshot.Error = nil, "they exceed 3 MiB, so make them equal by hand"
	}
	return snapshot
}

func (s Store) load(ctx context.Context) (Snapshot, error) {
	hostname, _ := os.Hostname() // only a default
	now := Snapshot{Server: cmp.Or(s.Option("servername"), hostname), Items: Items{}}
	data, err := os.ReadFile(s.statePath("agreed.json"))
	if json.Unmarshal(data, &now.Agreed) != nil || now.Agreed == nil {
		now.Agreed = map[string]Agreement{} // the next merge then removes nothing
	}

	err = cmp.Or(unlessMissing(err), s.readDenied(ctx, now.Items), s.readScripts(now.Items))
	now.Sum = digest(now.Items)
	return now, err
}

// Write applies an update. If it is interrupted, the next merge completes it.
func (s Store) Write(ctx context.Context, u Update, log *slog.Logger) error {
	storeMu.Lock()
	defer storeMu.Unlock()

	now, err := s.load(ctx)
	if err != nil {
		return err
	}
	sum := digest(u.Items)
	if now.Sum != u.Sum && now.Sum != sum { // a switchover and the leader's task can send the same update
		return errors.New("they changed during the copy")
	}

	all := maps.Clone(now.Items)
	maps.Copy(all, u.Items)
	var failure error // the first one: an item that cannot be written must not hold up the others
	for key := range all {
		old, had := now.Items[key]
		item, wanted := u.Items[key]
		if had == wanted && digest(old) == digest(item) || ctx.Err() != nil {
			continue
		}
		// A routine edit needs no backup. But the partner may have lost a script, or never had this version.
		keep := !wanted || now.Sum != now.Agreed[u.Partner].Sum
		err := s.put(ctx, key, old, item, !wanted, keep)
		log.Info("copying a change of the pair", "partner", u.Partner, "item", key, "removed", !wanted,
			"old_services", string(old.Services), "old_message", string(old.Message), "err", err)
		failure = cmp.Or(failure, err)
	}
	if err := cmp.Or(failure, ctx.Err()); err != nil {
		return err
	}

	now.Agreed[u.Partner] = Agreement{Generation: u.Generation, Sum: sum}
	data, _ := json.Marshal(now.Agreed) // cannot fail for this type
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
