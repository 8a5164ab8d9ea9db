// Package hostcall carries an agent's requests to `murderd sync-watch` on the same host. That process runs as Cyrus's user,
// so it can reach files that the agent cannot. Each connection to its unix socket has one JSON request and one response.
package hostcall

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"syscall"
	"time"

	"murder/internal/listen"
	"murder/internal/network"
)

const (
	// SocketVariable names the environment variable that overrides the socket's path, for both processes.
	SocketVariable = "MURDER_SYNC_WATCH_SOCKET"

	maxMessage = 16 << 20
	maxTime    = time.Minute
)

// ErrUnavailable means that the service does not run on this host, or is too old for the request.
var ErrUnavailable = errors.New("murder-sync-watch.service is not running, or needs a restart after an upgrade")

// Socket returns the socket's path on this host.
func Socket() string { return cmp.Or(os.Getenv(SocketVariable), "/run/murder-sync-watch/agent.sock") }

// Request is the name of a request, with the types of its argument and result.
type Request[In, Out any] string

type message struct {
	Name  string          `json:"name,omitempty"` // a response repeats it if the request is known
	Body  json.RawMessage `json:"body,omitempty"`
	Error string          `json:"error,omitempty"`
}

// Client is the agent's side.
type Client struct {
	Network *network.Network
	Socket  string
}

// Call sends the request and waits for its result.
func (r Request[In, Out]) Call(ctx context.Context, c Client, in In) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}

	ctx, cancel := context.WithTimeout(ctx, maxTime)
	defer cancel()
	conn, err := c.Network.DialUnix(ctx, c.Socket)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return out, ErrUnavailable
	}
	if err != nil {
		return out, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	var response message
	err = json.NewEncoder(conn).Encode(message{Name: string(r), Body: body})
	if err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&response)
	}
	switch {
	case err != nil:
		return out, fmt.Errorf("no response from murder-sync-watch.service, see its log: %w", cmp.Or(ctx.Err(), err))
	case response.Name == "":
		return out, ErrUnavailable
	case response.Error != "":
		return out, errors.New(response.Error)
	}
	err = json.Unmarshal(response.Body, &out)
	return out, err
}

// Handlers are the requests that a server knows.
type Handlers map[string]func(context.Context, json.RawMessage) (json.RawMessage, error)

// Handle adds the request's handler. Handlers run concurrently.
func (r Request[In, Out]) Handle(h Handlers, serve func(context.Context, In) (Out, error)) {
	h[string(r)] = func(ctx context.Context, body json.RawMessage) (json.RawMessage, error) {
		var in In
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, err
		}
		out, err := serve(ctx, in)
		if err != nil {
			return nil, err
		}
		return json.Marshal(out)
	}
}

// Listen replaces the socket, and accepts only these users. The two accounts share no group, so the file's mode cannot do that.
func Listen(path string, uids []uint32, log *slog.Logger) (net.Listener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == os.ModeSocket {
		_ = os.Remove(path) // Listen reports a failure
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return listen.OnlyUsers(ln, uids, log), nil
}

// Serve handles requests until ctx ends.
func (h Handlers) Serve(ctx context.Context, ln net.Listener, log *slog.Logger) error {
	var listeners listen.Listeners
	defer context.AfterFunc(ctx, listeners.Close)()
	return listeners.Serve(ln, log, func(conn net.Conn) { go h.respond(ctx, conn) })
}

func (h Handlers) respond(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, maxTime)
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })

	var request, response message
	if json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&request) != nil {
		return
	}
	if serve := h[request.Name]; serve != nil {
		body, err := serve(ctx, request.Body)
		response = message{Name: request.Name, Body: body}
		if err != nil {
			response.Error = err.Error()
		}
	}
	_ = json.NewEncoder(conn).Encode(response) // the caller notices
}
