package admin

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

const referenceHead = `# Admin API

<!-- Generated from the route table by "make docs". Do not edit. -->

The admin API is JSON over HTTP. murderctl uses it for everything that it does on a node.
[openapi.json](openapi.json) describes the same routes in OpenAPI 3.1, for generating clients.

    curl --unix-socket /run/murder/admin.sock http://node/v1/status

## Access

Each route has an access level. Each level includes the ones above it.

| Level | Who has it |
|---|---|
| public | Anyone who can reach ~admin.listen~, without authentication. |
| guest | Any account of the host, if ~admin.listen~ is a loopback address (the default). |
| local | The [trusted ones](security.md#local-accounts) among them. This level can read mailbox names and ACLs. |
| read | Users who may open ~admin.socket~: its owner, its group and root. |
| helpdesk | The same users. The console also calls these routes for its [help desk](../guides/console.md#set-up-a-help-desk), on ordinary users only. |
| admin | The users of ~admin.socket~. These routes change the cluster or handle secrets. |

On ~admin.listen~, a route above the caller's level responds with 404, except that a guest gets 403 for the level local.

## Conventions

- An error is ~{"error": "...", "hint": "..."}~. Status 400 is an invalid request, 404 a missing object and 409 a refusal.
  503 means that the cluster is unavailable. After 504 the outcome is unknown: check before you retry.
- The text of an error may change. A few errors also have an ~error_code~, which stays.
  ` + string(errorCodes) + `
- A request may have 1 MiB and take 30 seconds, unless its route says otherwise. While a longer request runs, the node
  sends ~102 Processing~ every 3 seconds. Streams have no time limit, but a client that reads nothing for 30 seconds is
  disconnected.
- A node ignores request fields that it does not know. List a field in ~"essential": [...]~ to make an older node refuse
  the request instead.
- A query parameter that needs no value, such as ~consistent~, is on whenever it is present, unless its value is ~false~ or ~0~.
- Mailbox names are internal names (~user.jane~), percent-encoded in paths.
- Requests to routes marked "Audited" go into the [audit log](diagnostics.md#audit-log), unless they ask only for a plan.
  The operator is the one in the request's ~by~ field or its ~Murder-Operator~ header, or else the user who opened the socket.

## Routes

| Route | Access | Description | Request | Response |
|---|---|---|---|---|
`

// WriteReference writes docs/reference/admin-api.md.
func WriteReference(w io.Writer, routes []Route) error {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(referenceHead, "~", "`"))
	types := typeIndex{}
	for _, r := range byPath(routes) {
		var request []string
		if body := types.body(r.Request); body != "" {
			request = append(request, body)
		}
		for _, p := range r.Query {
			request = append(request, fmt.Sprintf("`?%s`: %s", p.Name, p.Summary))
		}
		fmt.Fprintf(&b, "| `%s %s` | %s | %s | %s | %s |\n", r.Method, r.plainPath(), r.Access, r.description(),
			strings.Join(request, "<br>"), cmp.Or(types.body(r.Response), "`{}`"))
	}
	b.WriteString("\n## Types\n\nA field marked `?` is omitted when it is empty. Times are in RFC 3339 format.\n")
	for _, name := range slices.Sorted(maps.Keys(types)) {
		fmt.Fprintf(&b, "\n### %s\n\n%s\n", name, types[name].words)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func byPath(routes []Route) []Route {
	return slices.SortedStableFunc(slices.Values(routes), func(a, b Route) int { return cmp.Compare(a.Path, b.Path) })
}

func (route Route) plainPath() string { return strings.ReplaceAll(route.Path, "...}", "}") }

func (route Route) description() string {
	text := route.Summary
	if route.Timeout > 0 && route.Timeout != requestLimit {
		text += fmt.Sprintf(" Timeout: %g min.", route.Timeout.Minutes())
	}
	if route.MaxBody > 0 {
		text += fmt.Sprintf(" Request limit: %d MiB.", route.MaxBody>>20)
	}
	if route.audited() {
		text += " Audited."
	}
	return text
}

func (x typeIndex) body(b Body) string {
	switch {
	case b.of == nil:
		return b.Format
	case b.Format == "":
		return x.describe(b.of).words
	}
	return x.describe(b.of).words + ", " + b.Format
}
