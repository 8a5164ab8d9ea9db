package debug

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime/pprof"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/redact"
)

// maxFile keeps a response, in base64, below the cluster port's 4 MiB per frame.
const maxFile = 2500 << 10

// files are in the order of collection. Metrics come last, because they take locks that a hung node may hold.
var files = []string{"stacks.txt", "settings.toml", "heap.pprof", "cpu.pprof", "metrics.txt"}

func (s *Service) create(ctx context.Context, req request) admin.DebugFile {
	var b bytes.Buffer
	if err := s.write(ctx, &b, req); err != nil {
		return admin.DebugFile{Error: err.Error()}
	}

	data := b.Bytes()
	if !strings.HasSuffix(req.File, ".pprof") { // a profile has call stacks and counts, but no contents of memory
		data = redact.Text(data)
	}
	if len(data) > maxFile {
		return admin.DebugFile{Error: fmt.Sprintf("it has %d bytes: the limit is %d", len(data), maxFile)}
	}
	return admin.DebugFile{Data: data}
}

func (s *Service) write(ctx context.Context, w io.Writer, req request) error {
	switch req.File {
	case "stacks.txt":
		// Level 2 would stop the process for longer, and print the arguments of calls, which can be parts of keys.
		return pprof.Lookup("goroutine").WriteTo(w, 1)
	case "settings.toml":
		return s.cfg.Settings(w)
	case "heap.pprof":
		return pprof.Lookup("heap").WriteTo(w, 0)
	case "cpu.pprof":
		return profileCPU(ctx, w, time.Duration(min(req.Seconds, admin.MaxProfileSeconds))*time.Second)
	case "metrics.txt":
		return s.cfg.Metrics(w)
	}
	return fmt.Errorf("there is no file %.80q", req.File)
}

func profileCPU(ctx context.Context, w io.Writer, length time.Duration) error {
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()

	select {
	case <-time.After(length):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
