package obs

import (
	"bytes"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) { f(p); return len(p), nil }

func dropped(t *testing.T, w *LogWriter) int {
	reg := prometheus.NewRegistry()
	reg.MustRegister(w.Dropped)
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return int(all[0].Metric[0].Counter.GetValue())
}

func TestHealthyLogNeedsNoFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		w := NewLogWriter(&out)
		for i := range 100 {
			if w.Write([]byte("\n")); out.Len() != i+1 {
				t.Fatalf("line %d is not written yet", i)
			}
		}
	})
}

func TestSlowLogReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []byte
		w := NewLogWriter(writerFunc(func(p []byte) { time.Sleep(maxWait / 3); got = append(got, p...) }))
		want, began := []byte("abcdefghijklmnopqrstuvwxyz"), time.Now()
		for i := range want {
			w.Write(want[i : i+1])
		}
		waited := time.Since(began)
		if w.Flush(); waited > maxWait || !bytes.Equal(got, want) {
			t.Errorf("waited %s, wrote %q", waited, got)
		}
	})
}

func TestStalledLogReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 2000
		resume, written := make(chan struct{}), 0
		w := NewLogWriter(writerFunc(func([]byte) { <-resume; written++ }))
		began := time.Now()
		for range lines {
			w.Write(make([]byte, 1024))
		}
		if w.Flush(); time.Since(began) > maxWait+flushLimit {
			t.Errorf("waited %s", time.Since(began))
		}
		close(resume)
		w.Flush()
		w.Write([]byte("again\n"))
		if lost := dropped(t, w); lost == 0 || written+lost != lines+1 {
			t.Errorf("%d written, %d dropped", written, lost)
		}
	})
}

// What does LogWriter add to a line that goes to a file?
func BenchmarkLogWriter(b *testing.B) {
	file, err := os.Create(b.TempDir() + "/log")
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()
	line, w := make([]byte, 150), NewLogWriter(file)
	b.Run("direct", func(b *testing.B) {
		for b.Loop() {
			file.Write(line)
		}
	})
	b.Run("guarded", func(b *testing.B) {
		for b.Loop() {
			w.Write(line)
			w.Flush()
		}
	})
}
