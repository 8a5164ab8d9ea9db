package admin

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// schema describes a Go type's JSON twice: as a JSON Schema for openapi.json, and in words for admin-api.md.
type schema struct {
	Ref                  string            `json:"$ref,omitempty"`
	Type                 string            `json:"type,omitempty"`
	Format               string            `json:"format,omitempty"`
	ContentEncoding      string            `json:"contentEncoding,omitempty"`
	Description          string            `json:"description,omitempty"`
	Items                *schema           `json:"items,omitempty"`
	Properties           map[string]schema `json:"properties,omitempty"`
	Required             []string          `json:"required,omitempty"`
	AdditionalProperties *schema           `json:"additionalProperties,omitempty"`
	AnyOf                []schema          `json:"anyOf,omitempty"`

	words string
	of    reflect.Type // set for an object
}

// typeIndex collects the JSON objects that the routes mention, by name.
type typeIndex map[string]schema

// describe allows null where Go encodes nil as that.
func (x typeIndex) describe(t reflect.Type) schema {
	s := x.describeValue(t)
	if k := t.Kind(); k == reflect.Pointer || k == reflect.Slice || k == reflect.Map {
		return schema{AnyOf: []schema{s, {Type: "null"}}, words: s.words}
	}
	return s
}

func (x typeIndex) describeValue(t reflect.Type) schema {
	switch t {
	case reflect.TypeFor[time.Time]():
		return schema{Type: "string", Format: "date-time", words: "time"}
	case reflect.TypeFor[time.Duration]():
		return schema{Type: "integer", Format: "int64", Description: "nanoseconds", words: "nanoseconds"}
	case reflect.TypeFor[ErrorCode]():
		return schema{Type: "string", Description: string(errorCodes), words: "[error code](#conventions)"}
	case reflect.TypeFor[[]byte]():
		return schema{Type: "string", ContentEncoding: "base64", words: "base64 string"}
	}
	if _, text := t.MethodByName("MarshalText"); text {
		return schema{Type: "string", words: "string"}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return x.describeValue(t.Elem())
	case reflect.Slice, reflect.Array:
		item := x.describe(t.Elem())
		return schema{Type: "array", Items: &item, words: "list of " + item.words}
	case reflect.Map:
		value := x.describe(t.Elem())
		return schema{Type: "object", AdditionalProperties: &value, words: "map of " + value.words}
	case reflect.Struct:
		return x.link(t)
	case reflect.String:
		return schema{Type: "string", words: "string"}
	case reflect.Bool:
		return schema{Type: "boolean", words: "boolean"}
	case reflect.Interface:
		return schema{words: "any value"}
	case reflect.Float32, reflect.Float64:
		return schema{Type: "number", words: "number"}
	case reflect.Int64, reflect.Uint64: // without a format, many generators choose 32 bits
		return schema{Type: "integer", Format: "int64", words: "number"}
	}
	return schema{Type: "integer", words: "number"}
}

// link adds a struct to the index, and refers to it.
func (x typeIndex) link(t reflect.Type) schema {
	name := t.Name()
	if other, taken := x[name]; taken && other.of != t { // the same name in two packages
		name = strings.ReplaceAll(t.String(), ".", "-")
	}
	if _, seen := x[name]; !seen {
		x[name] = schema{of: t} // ends the recursion of a type that contains itself
		x[name] = x.object(t)
	}
	return schema{Ref: "#/components/schemas/" + name, words: fmt.Sprintf("[%s](#%s)", name, strings.ToLower(name))}
}

func (x typeIndex) object(t reflect.Type) schema {
	s := schema{Type: "object", Properties: map[string]schema{}, of: t}
	var words []string
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			words = append(words, x.embed(&s, f))
		case !f.IsExported() || name == "-":
		case strings.Contains(options, "omit"):
			name = cmp.Or(name, f.Name)
			s.Properties[name] = x.describeValue(f.Type)
			words = append(words, fmt.Sprintf("`%s`? (%s)", name, s.Properties[name].words))
		default:
			name = cmp.Or(name, f.Name)
			s.Properties[name], s.Required = x.describe(f.Type), append(s.Required, name)
			words = append(words, fmt.Sprintf("`%s` (%s)", name, s.Properties[name].words))
		}
	}

	s.Required = slices.Compact(slices.Sorted(slices.Values(s.Required)))
	s.words = strings.Join(words, ", ")
	return s
}

// embed adds the fields of an embedded struct that the outer one does not hide, and returns them in words.
func (x typeIndex) embed(outer *schema, f reflect.StructField) string {
	t, optional := f.Type, f.Type.Kind() == reflect.Pointer
	if optional {
		t = t.Elem()
	}

	inner := x.object(t)
	for name, property := range inner.Properties {
		if _, hidden := outer.Properties[name]; hidden {
			continue
		}
		outer.Properties[name] = property
		if !optional && slices.Contains(inner.Required, name) {
			outer.Required = append(outer.Required, name)
		}
	}

	if f.IsExported() {
		return "all fields of " + x.link(t).words
	}
	return inner.words
}
