package gossip

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"time"

	"murder/cluster/peer/identity"
)

// addresses maps node IDs to gossip addresses.
type addresses map[string]string

// addressFile is a list of addresses on disk.
type addressFile struct {
	path  string
	saved addresses
}

// readAddresses treats a missing or corrupt file as empty: the addresses are only hints.
func readAddresses(dir, name string) addressFile {
	f := addressFile{path: filepath.Join(dir, name)}
	if data, err := os.ReadFile(f.path); err != nil || json.Unmarshal(data, &f.saved) != nil || f.saved == nil {
		f.saved = addresses{}
	}
	return f
}

func (f *addressFile) write(list addresses) error {
	if maps.Equal(list, f.saved) {
		return nil
	}
	data, err := json.Marshal(list)
	if err == nil {
		err = identity.WriteFile(f.path, data, 0o600)
	}
	if err == nil {
		f.saved = list
	}
	return err
}

// registered returns the other members' addresses in the local map.
func (g *Gossip) registered() addresses {
	list := addresses{}
	for node, addr := range g.registry.Gossiping {
		if addr != "" && node != g.cfg.Node {
			list[node] = addr
		}
	}
	return list
}

// Save writes the addresses that this node has learned to disk. Those of the registry count only while it is current.
func (g *Gossip) Save() {
	g.saving.Lock()
	defer g.saving.Unlock()
	current, registered := g.registry.Current(), g.registered()
	g.mu.Lock()
	if current {
		g.peers = registered
		maps.DeleteFunc(g.heard, func(node, _ string) bool { return registered[node] == "" && g.joins[node] == "" })
	}
	peers, heard := g.peers, maps.Clone(g.heard)
	g.mu.Unlock()
	if err := errors.Join(g.peersFile.write(peers), g.heardFile.write(heard)); err != nil {
		g.cfg.Log.Warn("cannot save the members' gossip addresses", "err", err)
	}
}

// missing returns the arguments of Memberlist.Join for every known address of the members that are not heard.
func (g *Gossip) missing() map[string]bool {
	registered, targets := g.registered(), make(map[string]bool)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, list := range []addresses{registered, g.peers, g.heard} {
		for node, addr := range list {
			if g.joins[node] == "" {
				targets[node+"/"+addr] = true
			}
		}
	}
	return targets
}

// linger keeps a node that has only just started open until the members of its last run have had time to call. If they have
// all moved, this is the only address at which they can meet, and a leader may be elected before they have called.
func (g *Gossip) linger() {
	limit := time.After(time.Until(g.opened.Add(2 * hurry)))
	for _, node := range g.expected {
		for g.State(node) == "" {
			select {
			case <-g.news:
			case <-limit:
				return
			}
		}
	}
}
