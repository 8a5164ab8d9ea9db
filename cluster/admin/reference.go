package admin

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

const referenceHead = `# Admin API

<!-- Generated from the route table by "make docs". Do not edit. -->

The admin API is JSON over HTTP. murderctl uses it for everything that it does on a node.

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
- A request may have 1 MiB and take 30 seconds, unless its route says otherwise. While a longer request runs, the node
  sends ~102 Processing~ every 3 seconds. Streams have no time limit, but a client that reads nothing for 30 seconds is
  disconnected.
- A node ignores request fields that it does not know. List a field in ~"essential": [...]~ to make an older node refuse
  the request instead.
- A query parameter that takes no value, such as ~consistent~, is on whenever it is present.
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
	for _, r := range slices.SortedStableFunc(slices.Values(routes), func(a, b Route) int { return cmp.Compare(a.Path, b.Path) }) {
		summary := r.Summary
		if r.Timeout > 0 && r.Timeout != requestLimit {
			summary += fmt.Sprintf(" Timeout: %g min.", r.Timeout.Minutes())
		}
		if r.MaxBody > 0 {
			summary += fmt.Sprintf(" Request limit: %d MiB.", r.MaxBody>>20)
		}
		if r.audited() {
			summary += " Audited."
		}
		var request []string
		if body := types.body(r.Request); body != "" {
			request = append(request, body)
		}
		for _, p := range r.Query {
			request = append(request, fmt.Sprintf("`?%s`: %s", p.Name, p.Summary))
		}
		fmt.Fprintf(&b, "| `%s %s` | %s | %s | %s | %s |\n", r.Method, strings.ReplaceAll(r.Path, "...}", "}"), r.Access, summary,
			strings.Join(request, "<br>"), cmp.Or(types.body(r.Response), "`{}`"))
	}
	b.WriteString("\n## Types\n\nA field marked `?` is omitted when it is empty. Times are in RFC 3339 format.\n")
	for _, name := range slices.Sorted(maps.Keys(types)) {
		fmt.Fprintf(&b, "\n### %s\n\n%s\n", name, strings.Join(types[name].fields, ", "))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// typeIndex collects the JSON objects that the routes mention, by the name of their section.
type typeIndex map[string]objectType

type objectType struct {
	of     reflect.Type
	fields []string
}

func (x typeIndex) body(b Body) string {
	switch {
	case b.Type == nil:
		return b.Format
	case b.Format == "":
		return x.describe(b.Type)
	}
	return x.describe(b.Type) + ", " + b.Format
}

func (x typeIndex) describe(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[time.Time]():
		return "time"
	case reflect.TypeFor[time.Duration]():
		return "nanoseconds"
	}
	if _, text := t.MethodByName("MarshalText"); text {
		return "string"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return x.describe(t.Elem())
	case reflect.Slice, reflect.Array:
		return "list of " + x.describe(t.Elem())
	case reflect.Map:
		return "map of " + x.describe(t.Elem())
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "boolean"
	case reflect.Interface:
		return "any value"
	case reflect.Struct:
		name := t.Name()
		if other, taken := x[name]; taken && other.of != t { // the same name in two packages
			name = strings.ReplaceAll(t.String(), ".", "-")
		}
		if _, seen := x[name]; !seen {
			x[name] = objectType{of: t} // ends the recursion of a type that contains itself
			x[name] = objectType{t, x.fields(t)}
		}
		return fmt.Sprintf("[%s](#%s)", name, strings.ToLower(name))
	}
	return "number"
}

func (x typeIndex) fields(t reflect.Type) (list []string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "" && f.IsExported():
			list = append(list, "all fields of "+x.describe(f.Type))
		case f.Anonymous && name == "":
			list = append(list, x.fields(f.Type)...)
		case f.IsExported() && name != "-":
			optional := ""
			if strings.Contains(options, "omit") {
				optional = "?"
			}
			list = append(list, fmt.Sprintf("`%s`%s (%s)", cmp.Or(name, f.Name), optional, x.describe(f.Type)))
		}
	}
	return list
}
