package gossip

import (
	"log/slog"
	"testing"
	"time"
)

type leaderless struct{}

func (leaderless) Gossiping(func(node, addr string) bool) {}
func (leaderless) Current() bool                          { return false }

// A node that stops right after its start waits for a member that has moved, and saves its address without a leader.
func TestStopAfterStart(t *testing.T) {
	key, dir := NewKey(), t.TempDir()
	open := func(node, dir string) *Gossip {
		g, err := Open(Config{Node: node, Dir: dir, Listen: "127.0.0.1:0", Host: "127.0.0.1", Keys: [][]byte{key}, Log: slog.New(slog.DiscardHandler)}, leaderless{})
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	before := readAddresses(dir, peersFile)
	if err := before.write(addresses{"moved": "127.0.0.1:0"}); err != nil {
		t.Fatal(err)
	}
	g, closed := open("stayed", dir), make(chan struct{})
	g.opened = time.Now().Add(time.Minute) // however slow this machine is
	go func() { g.Close(true); close(closed) }()
	moved := open("moved", t.TempDir())
	defer moved.Close(false)
	if _, err := moved.list.Join([]string{"stayed/" + g.Address}); err != nil {
		t.Error(err)
	}
	<-closed
	g = open("stayed", dir)
	defer g.Close(false)
	if targets := g.missing(); !targets["moved/"+moved.Address] {
		t.Errorf("after a restart it calls %v, want %s", targets, moved.Address)
	}
}
