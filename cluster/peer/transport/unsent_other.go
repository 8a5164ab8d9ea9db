//go:build !linux

package transport

import "net"

func unsentOf(net.Conn) func() (int, bool) { return func() (int, bool) { return 0, false } }
