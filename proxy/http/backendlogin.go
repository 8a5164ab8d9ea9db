package http

import (
	"net/http"
	"net/http/httptrace"
	"sync"
)

// backendLogin tracks whether a backend connection is logged in as the proxy identity. Checking the password is a third of
// a small request's cost at the backend, so we send it once per connection, as Cyrus's own frontend does (login in
// imap/http_proxy.c). Authorize-As alone then selects the user (auth_check_hdrs in imap/httpd.c).
//
// A refused login or user resets the connection, and never gives a 2xx response (examine_request). So the password is
// omitted only if the previous request on the connection had one.
type backendLogin struct {
	mu          sync.Mutex
	credentials string // of the latest request
	requests    uint64
	succeeded   bool // the latest request
}

// begin numbers a request, and reports whether the connection is logged in with its credentials.
func (l *backendLogin) begin(credentials string) (request uint64, loggedIn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	loggedIn = l.succeeded && l.credentials == credentials
	l.credentials, l.succeeded = credentials, false
	l.requests++
	return l.requests, loggedIn
}

// succeed records a 2xx response. The transport may have given the connection to the next request already.
func (l *backendLogin) succeed(request uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.succeeded = l.succeeded || request == l.requests
}

// roundTripLoggedIn sends a request, without its Authorization header if the connection is logged in.
func roundTripLoggedIn(transport *http.Transport, r *http.Request) (*http.Response, error) {
	credentials := r.Header["Authorization"]
	to := routeOf(r.Context())
	var request uint64
	// GotConn runs before the request is written, and again if the transport retries on another connection.
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		var loggedIn bool
		to.conn = got.Conn.(*backendConn)
		if request, loggedIn = to.conn.login.begin(credentials[0]); loggedIn {
			delete(r.Header, "Authorization")
		} else {
			r.Header["Authorization"] = credentials
		}
	}}
	res, err := transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err == nil && res.StatusCode/100 == 2 {
		to.conn.login.succeed(request)
	}
	return res, err
}
