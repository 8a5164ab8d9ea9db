package simnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"murder/test/kit/seed"
)

const serverAddress = "127.0.0.3:143"

type pair struct {
	*Network
	client, server *Process
	near, far      net.Conn
}

// withPair runs a test with a connection from host a to host b.
func withPair(t *testing.T, test func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := pair{Network: New(seed.From(1))}
		p.Add("a", netip.MustParseAddr("127.0.0.2"))
		p.Add("b", netip.MustParseAddr("127.0.0.3"))
		p.client, p.server = p.Start("a"), p.Start("b")
		ln, err := p.server.Listen(serverAddress)
		if err == nil {
			p.near, err = p.client.Dial(t.Context(), serverAddress)
		}
		if err == nil {
			p.far, err = ln.Accept()
		}
		if err != nil {
			t.Fatal(err)
		}
		test(t, p)
	})
}

// wantRead reads for at most a second.
func wantRead(t *testing.T, c net.Conn, text string, wantErr error) {
	t.Helper()
	c.SetDeadline(time.Now().Add(time.Second))
	buf := make([]byte, 100)
	n, err := c.Read(buf)
	if string(buf[:n]) != text || !errors.Is(err, wantErr) {
		t.Errorf("read %q, %v; want %q, %v", buf[:n], err, text, wantErr)
	}
}

func (p pair) wantDial(t *testing.T, want error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, err := p.client.Dial(ctx, serverAddress); !errors.Is(err, want) {
		t.Errorf("dialing: %v, want %v", err, want)
	}
}

func TestLinkFailsInOneDirection(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.CutOneWay("b", "a")
		io.WriteString(p.near, "command")
		io.WriteString(p.far, "reply")
		p.far.Close()
		wantRead(t, p.near, "", os.ErrDeadlineExceeded)
		p.wantDial(t, context.DeadlineExceeded)

		p.Reconnect("a")
		wantRead(t, p.near, "reply", nil)
		wantRead(t, p.near, "", io.EOF)
	})
}

func TestAbortDiscardsWhatIsUnsent(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.Cut("a", "b")
		io.WriteString(p.near, "old command")
		p.near.(*Conn).SetLinger(0)
		p.near.Close()
		p.Reconnect("a")
		wantRead(t, p.far, "", syscall.ECONNRESET)
	})
}

func TestKilledProcessCloses(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.server.Kill()
		wantRead(t, p.near, "", io.EOF)
		p.wantDial(t, syscall.ECONNREFUSED)
	})
}

func TestRebootedHostResetsOnlyOnData(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.PowerOff("b")
		p.server.Kill()
		p.PowerOn("b")
		wantRead(t, p.near, "", os.ErrDeadlineExceeded)
		io.WriteString(p.near, "command")
		wantRead(t, p.near, "", syscall.ECONNRESET)
	})
}

func TestSilentPeerTimesOut(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.PowerOff("b")
		time.Sleep(silenceLimit)
		wantRead(t, p.near, "", syscall.ETIMEDOUT)
	})
}

func TestPausedProcessAcceptsButIsSilent(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.server.Pause()
		go io.WriteString(p.far, "greeting")
		p.wantDial(t, nil)
		wantRead(t, p.near, "", os.ErrDeadlineExceeded)

		p.server.Resume()
		wantRead(t, p.near, "greeting", nil)
	})
}
