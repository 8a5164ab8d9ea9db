package http

import (
	"cmp"
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strings"
)

// This file decides what a request may change. In doubt it assumes the most.

// effect is what a request may do, in ascending order.
type effect uint8

const (
	reads   effect = iota
	changes        // deletions, flags and settings, which work without a replica
	stores         // content, which is treated as new mail
)

// maxInspected is how much of a JMAP request is parsed. A longer one counts as an upload.
const maxInspected = 256 << 10

// jmapReads are the methods, of any data type, that change nothing.
var jmapReads = []string{"get", "changes", "query", "queryChanges", "echo", "parse", "lookup", "validate", "getAvailability"}

// effectOf judges a request by its head.
func effectOf(r *http.Request) effect {
	method := r.Method
	if method == http.MethodPost { // Cyrus: check_method in imap/httpd.c
		method = cmp.Or(r.Header.Get("X-Http-Method-Override"), method)
	}

	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, "PROPFIND", "REPORT", "SEARCH":
		return reads
	case http.MethodPut, http.MethodPatch, "COPY", "MOVE":
		return stores
	case http.MethodPost:
		if freeBusy, _ := path.Match("/dav/calendars/user/*/Outbox", path.Clean(r.URL.Path)); freeBusy { // RFC 6638 section 5
			return reads
		}
		return stores
	}
	return changes
}

// isJMAPCall reports whether a path is JMAP's API endpoint, which takes reads by POST too.
func isJMAPCall(path string) bool { return path == "/jmap" || path == "/jmap/" }

// jmapObject is used in place of structs, whose fields would match in any case.
type jmapObject map[string]json.RawMessage

// jmapEffect judges the body of a JMAP request (RFC 8620 section 3.3). own means that it changes only the user's own messages.
func jmapEffect(body []byte, user string) (most effect, own bool, targets []string) {
	var request jmapObject
	var calls [][2]json.RawMessage
	if json.Unmarshal(body, &request) != nil || json.Unmarshal(request["methodCalls"], &calls) != nil {
		return stores, false, []string{anyFolder}
	}

	own = true
	for _, call := range calls {
		e, ownCall, ids := callEffect(call, user)
		most, own, targets = max(most, e), own && ownCall, append(targets, ids...)
	}
	return most, own, usableTargets(targets)
}

func callEffect(call [2]json.RawMessage, user string) (_ effect, own bool, targets []string) {
	var name string
	var args jmapObject
	if json.Unmarshal(call[0], &name) != nil || json.Unmarshal(call[1], &args) != nil {
		return stores, false, []string{anyFolder}
	}

	_, method, _ := strings.Cut(name, "/")
	own = (name == "Email/set" || name == "Email/import") && string(args["accountId"]) == `"`+user+`"`
	switch {
	case slices.Contains(jmapReads, method):
		return reads, true, nil
	case name == "Email/set" && !emailSetStores(args):
		return changes, own, nil
	}
	return stores, own, callTargets(name, args)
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
