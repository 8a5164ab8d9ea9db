package csync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"murder/internal/backend"
	"murder/internal/mbox"
)

// maxReplies limits the lines of a greeting, and the steps of a login.
const maxReplies = 32

// Replica is a connection to a sync_server.
type Replica struct {
	*Conn
	Servername mbox.Server // in its greeting
	Socket     net.Conn    // below TLS
	// SkipsFiles is set from Cyrus 3.6 on, which discards the later files of a failed command (sync_support.c, sync_eatline).
	SkipsFiles bool
}

// Dial logs in to the sync_server on a port of a backend. It uses STARTTLS unless the backend has no TLS at all: sync_server has
// no implicit TLS. accept may refuse the server by its name, before it gets the password.
func Dial(ctx context.Context, server mbox.Server, settings backend.Settings, port int, accept func(servername mbox.Server) error) (*Replica, error) {
	// A Set of its own has no history of failures, and reaches the port in place of IMAP's.
	settings.Ports, settings.MaxConns = map[backend.Service]int{backend.IMAP: port}, 0
	if settings.TLS == backend.Implicit {
		settings.TLS = backend.StartTLS
	}
	set := backend.New(backend.Config{Servers: map[mbox.Server]backend.Settings{server: settings}})
	conn, err := set.Dial(ctx, server, backend.IMAP)
	if err != nil {
		return nil, fmt.Errorf("sync_server of %s on port %d: %w", server, port, cmp.Or(errors.Unwrap(err), err))
	}
	r := &Replica{Conn: newConn(conn), Socket: conn.NetConn()}
	stop := context.AfterFunc(ctx, func() { r.Socket.Close() })
	err = r.login(ctx, set, conn, accept)
	if !stop() {
		err = fmt.Errorf("no response: %w", ctx.Err())
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("sync_server of %s on port %d: %w", server, port, err)
	}
	return r, nil
}

func (r *Replica) login(ctx context.Context, set *backend.Set, conn *backend.Conn, accept func(mbox.Server) error) error {
	mechs, err := r.readGreeting()
	if err != nil {
		return err
	}
	if conn.NeedStartTLS() {
		if reply, err := r.exchange("STARTTLS"); err != nil {
			return err
		} else if !strings.HasPrefix(reply, "OK") {
			return fmt.Errorf("it refused STARTTLS; set tls_server_cert, tls_server_key and allowstarttls there: %.200q", reply)
		}
		if err := conn.StartTLS(ctx); err != nil {
			return err
		}
		r.Conn = newConn(conn)
		if mechs, err = r.readGreeting(); err != nil {
			return err
		}
	}
	if err := accept(r.Servername); err != nil {
		return err
	}
	mech, client, err := set.SASL(conn.Server(), mechs, "", conn.Secured())
	if err != nil {
		return err
	}
	_, response, err := client.Start()
	if err != nil {
		return err
	}
	line := "AUTHENTICATE " + mech + " " + cmp.Or(encode(response), "=")
	for range maxReplies {
		reply, err := r.exchange(line)
		if err != nil {
			return err
		}
		text, more := strings.CutPrefix(reply, "+")
		if !more && strings.HasPrefix(reply, "OK") {
			return nil
		} else if !more {
			return fmt.Errorf("it refused the login of move.authname: %.200q", reply)
		}
		challenge, err := decode(strings.TrimSpace(text))
		if err == nil {
			response, err = client.Next(challenge)
		}
		if err != nil {
			return err
		}
		line = encode(response)
	}
	return errors.New("the login does not end")
}

func (r *Replica) readGreeting() (mechs []string, err error) {
	for range maxReplies {
		line, err := r.readLine()
		if err != nil {
			return nil, fmt.Errorf("reading the greeting: %w", err)
		}
		r.SkipsFiles = r.SkipsFiles || line == "* SIEVE-MAILBOX" // new in the same release; the version can be hidden
		if list, ok := strings.CutPrefix(line, "* SASL "); ok {
			mechs = strings.Fields(list)
		} else if text, ok := strings.CutPrefix(line, "* OK "); ok {
			name, _, ok := strings.Cut(text, " Cyrus sync server")
			if r.Servername = mbox.Server(name); !ok {
				return nil, fmt.Errorf("that is no sync_server: it greets with %.100q", line)
			}
			return mechs, nil
		}
	}
	return nil, errors.New("the greeting does not end")
}
