package csync

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"
)

const (
	// pipelineWindow is how many commands are sent ahead. Their responses fit the socket buffers.
	pipelineWindow = 100
	responseLimit  = 10 * time.Second
)

// Pipeline sends commands, each with its line end, and reports which ones the server has accepted. Any failure other than NO closes
// the connection, and the outcome of the remaining commands is then unknown.
func (r *Replica) Pipeline(ctx context.Context, commands [][]byte) (accepted []bool) {
	defer context.AfterFunc(ctx, func() { r.Socket.Close() })()

	accepted = make([]bool, 0, len(commands))
	for window := range slices.Chunk(commands, pipelineWindow) {
		_ = r.SetDeadline(time.Now().Add(responseLimit)) // Write reports a closed connection
		_, err := r.Write(bytes.Join(window, nil))
		for end := len(accepted) + len(window); len(accepted) < end; {
			var line string
			if err == nil {
				line, err = r.readLine()
			}

			switch status, _, _ := strings.Cut(line, " "); {
			case err != nil, status != "OK" && status != "NO" && status != "*": // after BAD, one command can have several responses
				r.Socket.Close()
				return accepted[:len(commands)]
			case status != "*":
				accepted = append(accepted, status == "OK")
				_ = r.SetDeadline(time.Now().Add(responseLimit))
			}
		}
	}
	return accepted
}
