package jointoken

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"

	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
)

// Call sends the one request of a connection that has no client certificate, and closes it.
func Call[Out, In any](ctx context.Context, conn *tls.Conn, name string, in In) (out Out, err error) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.NetConn().Close() })()

	data, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	_, err = conn.Write(transport.AppendFrame(nil, transport.FrameCall, 0, func(dst []byte) []byte {
		return append(transport.AppendString(dst, name), data...)
	}))
	if err != nil {
		return out, fmt.Errorf("contacting %s: %w", conn.RemoteAddr(), err)
	}

	f, err := transport.ReadFrame(conn)
	switch {
	case err != nil:
		return out, fmt.Errorf("contacting %s: %w", conn.RemoteAddr(), err)
	case f.Kind == transport.FrameFailed:
		d := transport.Decoder{Buf: f.Payload}
		return out, &outcome.Failure{Class: d.Byte(), Text: string(d.Buf)}
	}
	err = json.Unmarshal(f.Payload, &out)
	return out, err
}
