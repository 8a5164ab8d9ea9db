package listen

import (
	"context"
	"net"
	"time"
)

// ServerKeepalive is for peers on a reliable network. One that has vanished is noticed within two minutes.
var ServerKeepalive = net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 10 * time.Second, Count: 3}

// TCP listens on an address, with ServerKeepalive.
func TCP(addr string) (net.Listener, error) { return listenTCP(addr, ServerKeepalive) }

func listenTCP(addr string, keepalive net.KeepAliveConfig) (net.Listener, error) {
	return config(keepalive).Listen(context.Background(), "tcp", addr)
}
