package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
)

// read decodes a request. A newer tool may send fields that this node does not know: they mean nothing here, unless the
// request lists them as essential. (The first release refused them all.)
func read(r *http.Request, v any) error {
	var body json.RawMessage
	err := json.NewDecoder(r.Body).Decode(&body)
	if errors.Is(err, io.EOF) {
		return nil
	}
	var list struct {
		Essential []string `json:"essential"`
	}
	if err == nil {
		err = json.Unmarshal(body, v)
	}
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return &Error{Code: http.StatusBadRequest, Message: "invalid request: " + err.Error()}
	}
	for _, name := range list.Essential {
		if !knows(v, name) {
			return &Error{Code: http.StatusBadRequest, Message: fmt.Sprintf("the request needs %q, which this node does not support", name),
				Hint: "upgrade this node or query a newer one: murderctl node list shows the versions"}
		}
	}
	return nil
}

// knows reports whether a request has a field.
func knows(request any, name string) bool {
	fields := reflect.TypeOf(request).Elem()
	for i := range fields.NumField() {
		if tag, _, _ := strings.Cut(fields.Field(i).Tag.Get("json"), ","); tag == name {
			return true
		}
	}
	return false
}
