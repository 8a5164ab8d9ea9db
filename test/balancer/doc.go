// Package balancer tests clients' connections to frontends, directly and through real HAProxy with deploy/haproxy/haproxy.cfg:
// addresses, health checks, timeouts and failed TLS handshakes. Build tag cyrus.
package balancer
