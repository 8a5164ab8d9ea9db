package http

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// A backend must never see a method or a target that it rejects. It does so before it reads Content-Length, keeps the
// connection open, and takes the body for the next request. That request would skip all our checks, and could name any
// user in Authorize-As.
//
// Cyrus: examine_request returns before preauth_check_hdrs, and transaction_reset keeps the previous request's framing
// (imap/httpd.c).

// methods are those of http_methods in imap/httpd.c, except CONNECT.
var methods = []string{
	"GET", "PROPFIND", "REPORT", "PUT", "POST", "DELETE", "OPTIONS", "HEAD", "ACL", "BIND", "COPY", "LOCK", "MKCALENDAR",
	"MKCOL", "MOVE", "PATCH", "PROPPATCH", "SEARCH", "TRACE", "UNBIND", "UNLOCK",
}

// maxPath is the longest decoded path that parse_uri accepts (MAX_MAILBOX_PATH).
const maxPath = 4096

// knownMethod reports whether a backend knows the method, and any that overrides it (check_method).
func knownMethod(r *http.Request) bool {
	unknown := func(method string) bool { return !slices.Contains(methods, method) }
	return !unknown(r.Method) && !slices.ContainsFunc(r.Header.Values("X-Http-Method-Override"), unknown)
}

// validTarget reports whether the path and the query follow RFC 3986, as parse_uri requires.
func validTarget(r *http.Request) bool {
	illegal := func(c rune) bool { return c <= ' ' || c >= 0x7f || strings.ContainsRune("\"#<>[\\]^`{|}", c) }
	_, err := url.PathUnescape(r.URL.RawQuery) // net/http has checked the escapes of the path
	return err == nil && len(r.URL.Path) <= maxPath &&
		!strings.ContainsFunc(rawPath(r), illegal) && !strings.ContainsFunc(r.URL.RawQuery, illegal)
}

// rawPath returns the path as it is sent to the backend.
func rawPath(r *http.Request) string {
	if path, _, _ := strings.Cut(r.RequestURI, "?"); strings.HasPrefix(path, "/") {
		return path
	}
	return r.URL.EscapedPath() // the absolute form
}
