package http

import (
	"strings"
	"testing"
)

// Cyrus would reject each of these without reading the body, and then take the body for a request.
func TestRequestLinesThatCyrusRejectsAreNotForwarded(t *testing.T) {
	s := newSite(t, echo)
	c := s.dial()
	refused := func(status int, request string, headers ...string) {
		t.Helper()
		c.send(request, append(headers, alice, "Content-Length: 4")...)
		c.write("body")
		c.want(status)
	}
	for _, method := range []string{"BREW", "put", "MKACTIVITY"} {
		refused(501, method+" /dav/x")
		refused(501, "POST /dav/x", "X-HTTP-Method-Override: "+method)
	}
	refused(501, "POST /dav/x", "X-HTTP-Method-Override:")
	for _, char := range "\"#<>[\\]^`{|}ü" {
		refused(400, "PUT /dav/"+string(char))
		refused(400, "PUT /dav/x?"+string(char))
	}
	longest := "/dav/" + strings.Repeat("x", 4091)
	for _, target := range []string{"/dav/..#", "/dav/x?%zz", "/dav/x?%", "http://dav.example.org/dav/[x]", longest + "x"} {
		refused(400, "PUT "+target)
	}
	if n := s.requests.Load(); n != 0 {
		t.Errorf("%d requests reached the backend", n)
	}
	for _, target := range []string{longest, "/dav/%7Bx%7D%C3%BC-._~!$&'()*+,;=:@?a=/?%20"} {
		c.ask(200, "POST "+target, alice, "X-HTTP-Method-Override: REPORT").has(t, "Got-Target", target)
	}
}
