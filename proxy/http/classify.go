package http

import (
	"cmp"
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strings"
)

// This file decides which requests store content. As in IMAP, deletions, flags and settings do not count. A doubtful request does.

// maxInspected is how much of a JMAP request is parsed. A longer one counts as an upload.
const maxInspected = 256 << 10

// jmapReads are the methods, of any data type, that store nothing.
var jmapReads = []string{"get", "changes", "query", "queryChanges", "echo", "parse", "lookup", "validate", "getAvailability"}

// mayStore judges a request by its head.
func mayStore(r *http.Request) bool {
	method := r.Method
	if method == http.MethodPost { // Cyrus: check_method in imap/httpd.c
		method = cmp.Or(r.Header.Get("X-Http-Method-Override"), method)
	}

	switch method {
	case http.MethodPut, http.MethodPatch, "COPY", "MOVE":
		return true
	case http.MethodPost:
		freeBusy, _ := path.Match("/dav/calendars/user/*/Outbox", path.Clean(r.URL.Path)) // RFC 6638 section 5
		return !freeBusy
	}
	return false
}

// isJMAPCall reports whether a path is JMAP's API endpoint, which takes reads by POST too.
func isJMAPCall(path string) bool { return path == "/jmap" || path == "/jmap/" }

// jmapObject is used in place of structs, whose fields would match in any case.
type jmapObject map[string]json.RawMessage

// jmapStores judges the body of a JMAP request (RFC 8620 section 3.3).
func jmapStores(body []byte) bool {
	var request jmapObject
	var calls [][2]json.RawMessage
	if json.Unmarshal(body, &request) != nil || json.Unmarshal(request["methodCalls"], &calls) != nil {
		return true
	}
	return slices.ContainsFunc(calls, callStores)
}

func callStores(call [2]json.RawMessage) bool {
	var name string
	var args jmapObject
	if json.Unmarshal(call[0], &name) != nil || json.Unmarshal(call[1], &args) != nil {
		return true
	}

	if name == "Email/set" {
		return emailSetStores(args)
	}
	_, method, _ := strings.Cut(name, "/")
	return !slices.Contains(jmapReads, method)
}

// emailSetStores is false for a call that only changes keywords or destroys messages, as while a user reads mail.
func emailSetStores(args jmapObject) bool {
	for name, value := range args {
		if slices.Contains([]string{"accountId", "ifInState", "destroy", "#destroy"}, name) {
			continue
		}

		var patches map[string]jmapObject
		if json.Unmarshal(value, &patches) != nil {
			return true
		}
		for _, patch := range patches {
			if name != "update" || !onlyKeywords(patch) {
				return true
			}
		}
	}
	return false
}

func onlyKeywords(patch jmapObject) bool {
	for pointer := range patch {
		if !below(pointer, "keywords") {
			return false
		}
	}
	return true
}
