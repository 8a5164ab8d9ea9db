package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// line is a connection whose other end takes a kilobyte, and gives an answer, when the test says.
func line(t *testing.T, member bool) (near *progress, far net.Conn) {
	a, b := net.Pipe()
	t.Cleanup(func() { a.Close(); b.Close(); time.Sleep(time.Hour) }) // and whoever waits comes to his end
	near = newProgress(a)
	if member {
		near.trust()
	}
	return near, b
}

const limit = 5 * time.Second

// An exchange may take as long as it likes while something moves, with a peer that is known.
func TestDeadlineMovesOn(t *testing.T) {
	for _, member := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			near, far := line(t, member)
			go func() {
				for range 8 {
					time.Sleep(limit / 2)
					io.ReadFull(far, make([]byte, 1<<10))
				}
				time.Sleep(limit / 2)
				far.Write([]byte("thanks"))
			}()
			near.SetDeadline(time.Now().Add(limit))
			_, err := near.Write(make([]byte, 8<<10))
			if err == nil {
				_, err = near.Read(make([]byte, 6))
			}
			if late := errors.Is(err, os.ErrDeadlineExceeded); late == member {
				t.Errorf("member %v: %v", member, err)
			}
		})
	}
}

// A peer that hangs is given up after the time given, whether it takes nothing or says nothing.
func TestDeadlineOfAPeerThatHangs(t *testing.T) {
	for name, takes := range map[string]int{"takes nothing": 0, "takes a part": 3 << 10, "says nothing": 8 << 10} {
		synctest.Test(t, func(t *testing.T) {
			near, far := line(t, true)
			go io.ReadFull(far, make([]byte, takes))
			begun := time.Now()
			near.SetDeadline(begun.Add(limit))
			_, err := near.Write(make([]byte, 8<<10))
			if err == nil {
				_, err = near.Read(make([]byte, 1))
			}
			if took := time.Since(begun); !errors.Is(err, os.ErrDeadlineExceeded) || took != limit {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

// What is written to a peer is no sign of life from it.
func TestReadDeadlineKnowsNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := line(t, true)
		go io.Copy(io.Discard, far)
		begun := time.Now()
		go func() {
			for range 20 {
				near.SetWriteDeadline(time.Now().Add(limit))
				near.Write([]byte("hello"))
				time.Sleep(time.Second)
			}
		}()
		near.SetReadDeadline(begun.Add(limit))
		_, err := near.Read(make([]byte, 1))
		if took := time.Since(begun); !errors.Is(err, os.ErrDeadlineExceeded) || took != limit {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// What the system has taken and is still sending moves, too.
func TestDeadlineWhileTheSystemSends(t *testing.T) {
	for name, sends := range map[string]time.Duration{"to the end": 3 * limit, "until the peer hangs": limit} {
		synctest.Test(t, func(t *testing.T) {
			near, far := line(t, true)
			go io.Copy(io.Discard, far)
			begun := time.Now()
			near.unsent = func() (int, bool) { return int(3*limit - min(time.Since(begun), sends)), true }
			go func() {
				time.Sleep(3*limit + limit/2)
				far.Write([]byte("thanks"))
			}()
			near.SetDeadline(begun.Add(limit))
			_, err := near.Write(make([]byte, 8<<10))
			if err == nil {
				_, err = near.Read(make([]byte, 6))
			}
			took := time.Since(begun)
			if whole := sends == 3*limit; whole && err != nil || !whole && (!errors.Is(err, os.ErrDeadlineExceeded) || took > 2*limit) {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}
