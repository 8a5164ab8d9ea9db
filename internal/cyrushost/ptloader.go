package cyrushost

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

const ptloaderTimeout = 30 * time.Second

// ResolveLogin has ptloader look up a name, as Cyrus does at each login with auth_mech: pts. The request is a size_t and
// the name, and the response is "OK" or a reason (ptclient/ptloader.c, service_main_fd).
func ResolveLogin(ctx context.Context, socket, name string) error {
	ctx, cancel := context.WithTimeout(ctx, ptloaderTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })

	size := binary.NativeEndian.AppendUint64(nil, uint64(len(name)))
	if strconv.IntSize == 32 {
		size = binary.NativeEndian.AppendUint32(nil, uint32(len(name)))
	}
	if _, err := conn.Write(append(size, name...)); err != nil {
		return err
	}

	response, err := io.ReadAll(io.LimitReader(conn, 200))
	if err != nil {
		return fmt.Errorf("ptloader does not respond: %w", err)
	}
	if text := strings.TrimRight(string(response), "\x00"); text != "OK" {
		return fmt.Errorf("ptloader says %q", text)
	}
	return nil
}
