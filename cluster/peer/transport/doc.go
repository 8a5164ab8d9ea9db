// Package transport carries requests between nodes over one port with mutual TLS: who is let in, what goes over the wire,
// and when a connection is given up.
//
// It does not know what a request means. Raft's messages take the same port, by a protocol name (ALPN) of their own.
package transport
