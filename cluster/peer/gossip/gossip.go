// Package gossip hears from members where they are, and whether they are alive. It is a hint and never more: membership is
// raft's configuration and the registry. Its job is to find members that have come back at other addresses while nobody
// leads who could say so.
package gossip

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	interval = 10 * time.Second // between attempts to reach members that are not heard
	hurry    = time.Second      // the same while nobody leads
	leaving  = 500 * time.Millisecond
	// reclaim is how long a member must have been gone before it is believed to be at another address. 0 would mean never.
	reclaim = time.Millisecond
)

// Config says who gossips, and where.
type Config struct {
	Node, Cluster string
	Dir           string   // of the node's data
	Listen        string   // UDP and TCP
	Host          string   // at which others reach it
	Peers         []string // the cluster addresses of the other members
	About         About
	Keys          [][]byte // the one in use first
	Wide          bool     // the members are far from each other
	Log           *slog.Logger
	Tune          func(*memberlist.Config) // for tests
}

// About is what a node says about itself, in 512 octets at most.
type About struct {
	Address    string `json:"a,omitempty"` // of its cluster port
	Role       string `json:"r"`
	MinCluster uint32 `json:"min"`
	MaxCluster uint32 `json:"max"`
}

// Registry is what this node's copy of the map says about the members.
type Registry interface {
	// Gossiping yields each member with its gossip address, which may be empty.
	Gossiping(yield func(node, addr string) bool)
	// Current reports whether somebody leads and the copy follows.
	Current() bool
}

// Gossip is a node's part in the conversation.
type Gossip struct {
	// Address is where others reach it.
	Address string

	cfg      Config
	registry Registry
	list     *memberlist.Memberlist
	ring     *memberlist.Keyring
	opened   time.Time
	expected []string      // the members of the last run
	news     chan struct{} // a member was heard
	calls    sync.WaitGroup

	saving               sync.Mutex // taken before mu
	peersFile, heardFile addressFile

	mu    sync.Mutex
	alive map[string]string // cluster addresses of those that are heard
	joins map[string]string // of those, except this node: the argument of Memberlist.Join
	gone  map[string]bool   // who was heard once
	peers addresses         // of the registry when it was last current
	heard addresses         // where each member was last heard
}

// Open opens the gossip port. After ErrAlone, call it again when there are peers.
func Open(cfg Config, registry Registry) (*Gossip, error) {
	host, port, err := splitPort(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("gossip address: %w", err)
	}
	g := &Gossip{cfg: cfg, registry: registry, alive: make(map[string]string), joins: make(map[string]string),
		gone: make(map[string]bool), opened: time.Now(), news: make(chan struct{}, 1),
		peersFile: readAddresses(cfg.Dir, peersFile), heardFile: readAddresses(cfg.Dir, heardFile)}
	g.peers, g.heard = g.peersFile.saved, maps.Clone(g.heardFile.saved)
	g.expected = slices.AppendSeq(slices.Collect(maps.Keys(g.peers)), maps.Keys(g.heard))
	c := memberlist.DefaultLANConfig()
	if cfg.Wide {
		c = memberlist.DefaultWANConfig()
	}
	c.Name, c.Label = cfg.Node, cfg.Cluster
	c.BindAddr, c.BindPort = host, port
	c.AdvertiseAddr, err = OwnAddress(cfg.Listen, cfg.Host, cfg.Peers)
	if errors.Is(err, ErrAlone) {
		return nil, err
	}
	if err != nil { // the node is a member already, and still hears the others
		cfg.Log.Warn("other nodes will report this one as unreachable", "err", err)
	}
	c.AdvertisePort = port
	if g.ring, err = memberlist.NewKeyring(cfg.Keys, cfg.Keys[0]); err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	c.Keyring = g.ring
	c.GossipVerifyIncoming, c.GossipVerifyOutgoing = true, true
	c.RequireNodeNames = true
	c.DeadNodeReclaimTime = reclaim
	c.Events, c.Alive, c.Delegate = hearing{g}, hearing{g}, hearing{g}
	c.Logger = log.New(libraryLog{cfg.Log}, "", 0)
	if cfg.Tune != nil {
		cfg.Tune(c)
	}
	if g.list, err = memberlist.Create(c); err != nil {
		return nil, fmt.Errorf("opening the gossip port: %w", err)
	}
	g.Address = net.JoinHostPort(cfg.Host, strconv.Itoa(int(g.list.LocalNode().Port)))
	return g, nil
}

func splitPort(addr string) (string, int, error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port %q: %w", text, err)
	}
	if host == "" {
		host = "0.0.0.0"
	}
	return host, int(port), nil
}

// Run looks for members that are not heard and saves their addresses, until ctx ends.
func (g *Gossip) Run(ctx context.Context) {
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-next.C:
			// Nothing waits for these: an abandoned address may take 10 s to fail (memberlist: Config.TCPTimeout).
			for target := range g.missing() {
				g.calls.Go(func() { _, _ = g.list.Join([]string{target}) }) // the next round retries
			}
			if g.registry.Current() {
				next.Reset(interval)
			} else {
				g.calls.Go(g.exchange)
				next.Reset(hurry)
			}
		case <-g.news:
		case <-ctx.Done():
			return
		}
		g.Save()
	}
}

// exchange swaps the whole state with one member that is heard. That is how a member that has moved learns that others still
// have its old address, and the library would wait 30 s for each exchange (memberlist: Config.PushPullInterval).
func (g *Gossip) exchange() {
	g.mu.Lock()
	others := slices.Collect(maps.Values(g.joins))
	g.mu.Unlock()
	if len(others) > 0 {
		_, _ = g.list.Join([]string{others[rand.N(len(others))]}) // the next round tries another
	}
}

// Close ends it, after Run has returned. A node that stops for long says so.
func (g *Gossip) Close(leave bool) {
	if leave {
		g.linger()
		_ = g.list.Leave(leaving) // the others find out by themselves
	}
	g.list.Shutdown()
	g.Save()
	g.calls.Wait()
}

// Find returns the cluster address of a member that is heard.
func (g *Gossip) Find(node string) (addr string, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	addr = g.alive[node]
	return addr, addr != ""
}

// State is "alive", "gone", or "" for who has never been heard.
func (g *Gossip) State(node string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, heard := g.alive[node]; heard {
		return "alive"
	}
	if g.gone[node] {
		return "gone"
	}
	return ""
}

// Heard counts the members that are alive, this one included.
func (g *Gossip) Heard() int { return g.list.NumMembers() }

func (g *Gossip) hear(m *memberlist.Node) {
	var about About
	if err := json.Unmarshal(m.Meta, &about); err != nil {
		g.cfg.Log.Debug("gossip", "peer", m.Name, "err", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.alive[m.Name] = about.Address // a node of an earlier release does not tell it
	delete(g.gone, m.Name)
	if m.Name != g.cfg.Node {
		g.joins[m.Name] = m.Name + "/" + m.Address()
		g.heard[m.Name] = m.Address()
		select {
		case g.news <- struct{}{}:
		default:
		}
	}
}

// hearing is what the library calls.
type hearing struct{ *Gossip }

// NotifyJoin implements memberlist.EventDelegate, with the next two.
func (g hearing) NotifyJoin(m *memberlist.Node) { g.hear(m) }

// NotifyUpdate is called when a member says something else about itself.
func (g hearing) NotifyUpdate(m *memberlist.Node) { g.hear(m) }

// NotifyLeave is called when a member has gone.
func (g hearing) NotifyLeave(m *memberlist.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.alive, m.Name)
	delete(g.joins, m.Name)
	g.gone[m.Name] = true
}

// NotifyAlive implements memberlist.AliveDelegate: whom the registry does not know is no member. A registry that may be
// old refuses nobody, for only members have the key.
func (g hearing) NotifyAlive(m *memberlist.Node) error {
	if m.Name == g.cfg.Node || !g.registry.Current() {
		return nil
	}
	for node := range g.registry.Gossiping {
		if node == m.Name {
			return nil
		}
	}
	return fmt.Errorf("node %s is not registered", m.Name)
}

// NodeMeta implements memberlist.Delegate: a word about this node, and nothing else.
func (g hearing) NodeMeta(limit int) []byte {
	data, err := json.Marshal(g.cfg.About)
	if err != nil || len(data) > limit {
		return nil
	}
	return data
}

// NotifyMsg does nothing: there are no messages, as the next three say.
func (hearing) NotifyMsg([]byte) {}

// GetBroadcasts has nothing to send.
func (hearing) GetBroadcasts(_, _ int) [][]byte { return nil }

// LocalState has nothing to exchange.
func (hearing) LocalState(bool) []byte { return nil }

// MergeRemoteState gets nothing.
func (hearing) MergeRemoteState([]byte, bool) {}

// libraryLog passes on what the library logs, at debug level but for errors.
type libraryLog struct{ log *slog.Logger }

func (l libraryLog) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	if strings.Contains(line, "[ERR]") {
		l.log.Warn("gossip", "detail", line)
	} else {
		l.log.Debug("gossip", "detail", line)
	}
	return len(p), nil
}
