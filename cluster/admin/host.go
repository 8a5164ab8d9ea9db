package admin

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// RequireOwnHost responds with 421 to requests below a path whose Host is not localhost, a loopback address, the
// address that the client connected to, or one of names. This stops DNS rebinding: a web page whose name is made to
// resolve to this host could otherwise read it through an administrator's browser. The port is ignored, because
// tunnels and containers change it.
func RequireOwnHost(path string, names []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, path) && !ownHost(r, names) {
			writeError(w, &Error{Code: http.StatusMisdirectedRequest, Message: "this node does not serve the host name in the request",
				Hint: "use its IP address, or add the name to console.hostnames"})
			return
		}
		next.ServeHTTP(w, r)
	})
}

func ownHost(r *http.Request, names []string) bool {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	is := func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, "."), strings.TrimSuffix(host, "."))
	}
	if r.Host == "" || is("localhost") || slices.ContainsFunc(names, is) { // browsers always send a Host; HTTP/1.0 scripts may not
		return true
	}
	addr, err := netip.ParseAddr(host)
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return err == nil && (addr.IsLoopback() || local != nil && local.IP.Equal(addr.AsSlice()))
}
