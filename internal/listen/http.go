package listen

import (
	"container/list"
	"net"
	"net/http"
	"sync"
)

// LimitHTTP returns a ConnState hook that keeps a server at limit connections. It closes the one that has waited longest
// for a request, so that idle clients cannot lock out health checks. If all others are busy, that is the new one.
func LimitHTTP(limit int) func(net.Conn, http.ConnState) {
	var (
		mu      sync.Mutex
		waiting list.List
		all     = make(map[net.Conn]*list.Element) // nil while it serves a request
	)
	return func(conn net.Conn, state http.ConnState) {
		mu.Lock()
		defer mu.Unlock()
		place, known := all[conn]
		if place != nil {
			waiting.Remove(place)
		}
		switch {
		case state == http.StateNew, state == http.StateIdle && known:
			all[conn] = waiting.PushBack(conn)
		case state == http.StateActive && known:
			all[conn] = nil
		default:
			delete(all, conn)
		}
		if len(all) > limit {
			oldest := waiting.Remove(waiting.Front()).(net.Conn)
			delete(all, oldest)
			oldest.Close()
		}
	}
}
