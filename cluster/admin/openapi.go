package admin

import (
	"cmp"
	"encoding/json"
	"io"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

const openAPIIntro = "JSON over HTTP, on admin.socket and in part on admin.listen. admin-api.md explains the conventions, and the " +
	"access levels in x-access. A required field is one that the node always sends: a request may leave out those that are empty."

// The parts of an OpenAPI 3.1 description.
type (
	openAPI struct {
		Version    string                          `json:"openapi"`
		Info       map[string]string               `json:"info"`
		Paths      map[string]map[string]operation `json:"paths"` // by path and method
		Components components                      `json:"components"`
	}
	components struct {
		Responses map[string]message `json:"responses"`
		Schemas   typeIndex          `json:"schemas"`
	}
	operation struct {
		Description string             `json:"description"`
		Access      string             `json:"x-access"`
		Parameters  []parameter        `json:"parameters,omitempty"`
		Request     message            `json:"requestBody,omitzero"`
		Responses   map[string]message `json:"responses"` // by status
	}
	parameter struct {
		Name        string `json:"name"`
		In          string `json:"in"`
		Description string `json:"description,omitempty"`
		Required    bool   `json:"required,omitempty"`
		Schema      schema `json:"schema"`
	}
	message struct {
		Ref         string           `json:"$ref,omitempty"`
		Description string           `json:"description,omitempty"`
		Content     map[string]media `json:"content,omitempty"` // by media type
	}
	media struct {
		Schema schema `json:"schema,omitzero"`
	}
)

// WriteOpenAPI writes docs/reference/openapi.json.
func WriteOpenAPI(w io.Writer, routes []Route) error {
	types := typeIndex{}
	failure := types.describe(reflect.TypeFor[Error]())
	api := openAPI{Version: "3.1.0", Paths: map[string]map[string]operation{},
		Info:       map[string]string{"title": "murder admin API", "version": "1", "description": openAPIIntro},
		Components: components{Schemas: types, Responses: map[string]message{"Error": errorResponse(failure)}}}

	for _, r := range byPath(routes) {
		path := r.plainPath()
		if api.Paths[path] == nil {
			api.Paths[path] = map[string]operation{}
		}
		api.Paths[path][strings.ToLower(r.Method)] = types.operation(r, failure)
	}

	enc := json.NewEncoder(w)
	enc.SetIndent("", " ")
	return enc.Encode(api)
}

func (x typeIndex) operation(r Route, failure schema) operation {
	op := operation{Description: r.description(), Access: r.Access.String(), Parameters: r.parameters()}
	if r.Request.of != nil || r.Request.MediaType != "" {
		op.Request = x.message(r.Request)
	}

	success := x.message(r.Response)
	op.Responses = map[string]message{"200": success, "default": {Ref: "#/components/responses/Error"}}
	for _, status := range r.Response.Statuses {
		op.Responses[strconv.Itoa(status)] = errorResponse(schema{AnyOf: []schema{success.Content[mediaJSON].Schema, failure}})
	}
	return op
}

// message describes a body. The schema of a stream is that of each line, because OpenAPI 3.1 cannot describe a sequence.
func (x typeIndex) message(b Body) message {
	var s schema
	if b.of != nil {
		s = x.describe(b.of)
	} else if b.MediaType == "" {
		s = schema{Type: "object"}
	}
	return message{Description: cmp.Or(b.Format, "JSON"), Content: map[string]media{cmp.Or(b.MediaType, mediaJSON): {s}}}
}

func errorResponse(body schema) message {
	return message{Description: "A failure: 400 is an invalid request, 403 a lack of access, 404 a missing object, 409 a refusal, " +
		"503 an unavailable cluster and 504 an unknown outcome. A caller without access to the route may get plain text.",
		Content: map[string]media{mediaJSON: {body}, "text/plain": {}}}
}

var wildcard = regexp.MustCompile(`\{(\w+)(\.\.\.)?\}`)

func (route Route) parameters() (list []parameter) {
	text := schema{Type: "string"}
	for _, match := range wildcard.FindAllStringSubmatch(route.Path, -1) {
		p := parameter{Name: match[1], In: "path", Required: true, Schema: text}
		if match[2] != "" {
			p.Description = "the rest of the path: it may contain slashes, percent-encoded or not"
		}
		list = append(list, p)
	}

	for _, q := range route.Query {
		p := parameter{Name: q.Name, In: "query", Description: q.Summary, Schema: text}
		if q.Repeated {
			p.Schema = schema{Type: "array", Items: &text}
		} else if q.Switch {
			p.Schema = schema{Type: "boolean"}
		}
		list = append(list, p)
	}
	return list
}
