package cluster

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/internal/mbox"
	"murder/test/kit/slowlink"
)

// Nodes with a slow link between them work together, though what they send takes longer than any may be silent: a new one
// gets the map, as entries of the log or as a snapshot, and writes come through.
func TestSlowLink(t *testing.T) {
	t.Parallel()
	for name, snapshot := range map[string]bool{"entries": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			links := map[string]*slowlink.Link{}
			for _, id := range []string{"c1", "f1"} {
				link, err := slowlink.Open(250<<10, 100*time.Millisecond)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(link.Close)
				links[id] = link
			}
			r.configure = func(c *Config) {
				c.Timing, c.Advertise = "wan", links[c.NodeID].Addr()
				if snapshot {
					c.TrailingLogs = 1
				}
			}
			r.grow(1, 0)
			l := r.waitLeader()
			links["c1"].To(l.port.Ln.Addr().String())
			const each = 100 << 10
			large := func(name string, i int) mbox.Write {
				w := activate(fmt.Sprint(name, i))
				w.ACL = mbox.ACL(noise(each) + "\tlrs\t")
				return w
			}
			for i := range 24 {
				write(t, l, large("user.before", i))
			}
			if snapshot {
				if err := l.engine.Load().feed.keep(); err != nil {
					t.Fatal(err)
				}
			}
			f1 := r.open(r.config("f1", identity.Frontend))
			links["f1"].To(f1.port.Ln.Addr().String())
			tok, err := l.CreateToken(testContext(t), admin.TokenRequest{Role: string(identity.Frontend)})
			if err != nil {
				t.Fatal(err)
			}
			if err := f1.Join(testContext(t), tok.Token); err != nil {
				t.Fatal(err)
			}
			mustHave(t, f1, "user.before0")
			var wg sync.WaitGroup
			for i := range 16 {
				wg.Go(func() { write(t, f1, large("user.after", i)) })
			}
			wg.Wait()
			r.equalDigests()
		})
	}
}

// noise cannot be compressed by much.
func noise(octets int) string {
	data := make([]byte, octets)
	rand.Read(data)
	return base64.RawStdEncoding.EncodeToString(data)[:octets]
}
