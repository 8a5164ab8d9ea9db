package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

// The audit log has the text of a field only if its JSON name is listed here, so a new secret stays out by default.
// Numbers, flags and the lengths of lists are always recorded.
var (
	subjectFields = []string{"user", "backend", "server", "name", "mailbox", "old", "id"} // the first one in a request
	textFields    = []string{"action", "address", "distrust", "do", "drop_names", "goal", "holder", "host", "message_id", "mupdate_server", "new",
		"order", "partition", "reason", "replica", "replica_of", "role", "sync", "title", "tls", "to", "voter", "window", "zone"}
	resultFields = []string{"id", "adds", "changes", "deletes", "removed", "cluster_version", "step"} // of a response
	// These only tie a request to its plan.
	ignoredFields = []string{"apply", "as_of", "fingerprint", "index", "shown"}
)

// maxListed is how many items of a list are named.
const maxListed = 5

// description is what the audit log says about a request.
type description struct {
	subject, by string
	details     []string
	hidden      []string // text that was left out
}

func (d *description) addURL(route Route, r *http.Request) {
	d.subject = cmp.Or(r.PathValue("id"), r.PathValue("name"))
	query := r.URL.Query()
	for _, p := range route.Query {
		switch value := strings.Join(query[p.Name], " "); {
		case !query.Has(p.Name):
		case value == "1" || value == "" && !slices.Contains(textFields, p.Name) && p.Name != "by":
			d.add(p.Name, reflect.ValueOf(true))
		default:
			d.add(p.Name, reflect.ValueOf(value))
		}
	}
}

func (d *description) addRequest(request reflect.Value) {
	for name, value := range jsonFields(request) {
		d.add(name, value)
	}
}

func (d *description) addResponse(response reflect.Value) {
	for name, value := range jsonFields(response) {
		if slices.Contains(resultFields, name) && value.Kind() != reflect.Slice && !value.IsZero() {
			if text := fmt.Sprint(value); text != d.subject {
				d.details = append(d.details, name+" "+text)
			}
		}
	}
}

func (d *description) add(name string, value reflect.Value) {
	if value.IsZero() || slices.Contains(ignoredFields, name) {
		return
	}
	value = reflect.Indirect(value) // a pointer to a zero value resets a setting
	subject := slices.Contains(subjectFields, name)
	shown := subject || slices.Contains(textFields, name)
	switch kind := value.Kind(); {
	case kind == reflect.String && name == "by":
		d.by = value.String()
	case kind == reflect.String && subject && d.subject == "":
		d.subject = value.String()
	case kind == reflect.String && !shown:
		d.hidden = append(d.hidden, value.String())
	case kind == reflect.Bool && value.Bool():
		d.details = append(d.details, name)
	case kind == reflect.String, kind == reflect.Bool, value.CanInt(), value.CanUint():
		d.details = append(d.details, fmt.Sprintf("%s %v", name, value))
	case kind == reflect.Slice && shown && value.Type().Elem().Kind() == reflect.String && value.Len() <= maxListed:
		d.details = append(d.details, name+" "+strings.Trim(fmt.Sprint(value), "[]"))
	case kind == reflect.Slice:
		d.details = append(d.details, fmt.Sprintf("%s %d", name, value.Len()))
	}
}

// scrub removes from an error what it quotes of the fields that were left out.
func (d *description) scrub(text string) string {
	for _, secret := range d.hidden {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "[hidden]")
		}
	}
	return text
}

// jsonFields walks the fields of a struct by their JSON names. Any other value has none.
func jsonFields(v reflect.Value) func(yield func(string, reflect.Value) bool) {
	return func(yield func(string, reflect.Value) bool) {
		if v.Kind() != reflect.Struct {
			return
		}
		for _, f := range reflect.VisibleFields(v.Type()) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			value, err := v.FieldByIndexErr(f.Index)
			if err == nil && f.IsExported() && name != "" && name != "-" && !yield(name, value) {
				return
			}
		}
	}
}

func jsonField(v reflect.Value, wanted string) (reflect.Value, bool) {
	for name, value := range jsonFields(v) {
		if name == wanted {
			return value, true
		}
	}
	return reflect.Value{}, false
}
