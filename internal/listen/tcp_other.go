//go:build !linux

package listen

import "net"

func config(keepalive net.KeepAliveConfig) *net.ListenConfig {
	return &net.ListenConfig{KeepAliveConfig: keepalive}
}
