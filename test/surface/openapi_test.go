package surface

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"mime"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

const description = "../../docs/reference/openapi.json"

// loadDescription makes every object strict, so that a field that is not described fails a test. Clients must allow new fields.
var loadDescription = sync.OnceValues(func() (*openapi3.T, error) {
	api, err := openapi3.NewLoader().LoadFromFile(description)
	if err != nil {
		return nil, err
	}
	for _, s := range api.Components.Schemas {
		s.Value.AdditionalProperties.Has = new(false)
	}
	return api, nil
})

func described(t *testing.T) *openapi3.T {
	t.Helper()
	api, err := loadDescription()
	if err != nil {
		t.Fatal(err)
	}
	return api
}

func TestOpenAPIIsValid(t *testing.T) {
	if err := described(t).Validate(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestOpenAPIRejectsWrongResponses(t *testing.T) {
	content := described(t).Paths.Value("/livez").Get.Responses.Status(http.StatusOK).Value.Content["application/json"]
	for body, valid := range map[string]bool{
		`{"ok":true,"checks":null}`:                             true,
		`{"ok":true,"checks":[{"name":"a","ok":true}]}`:         true,
		`{"ok":true,"checks":[{"name":"a","ok":"yes"}]}`:        false,
		`{"ok":true,"checks":[{"name":"a","ok":true,"b":"c"}]}`: false,
		`{"checks":[]}`: false,
	} {
		if err := validate(content, []byte(body)); (err == nil) != valid {
			t.Errorf("%s: got %v, want valid = %v", body, err, valid)
		}
	}
}

// operationOf finds the operation that serves a request, as the node does. It is nil for an unknown route.
func operationOf(api *openapi3.T, r *http.Request) *openapi3.Operation {
	mux := http.NewServeMux()
	for path, item := range api.Paths.Map() {
		for method := range item.Operations() {
			mux.HandleFunc(method+" "+path, http.NotFound)
		}
	}
	_, pattern := mux.Handler(r)
	method, path, found := strings.Cut(pattern, " ")
	if !found {
		return nil
	}
	return api.Paths.Value(path).GetOperation(method)
}

// checkResponse validates a response against the description, and leaves its body to be read again.
func checkResponse(t *testing.T, resp *http.Response) {
	t.Helper()
	request := resp.Request.Method + " " + resp.Request.URL.Path
	op := operationOf(described(t), resp.Request)
	if op == nil {
		// admin.listen refuses an unknown host name before it looks for the route.
		if resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusMisdirectedRequest {
			t.Errorf("%s is served (%s), but is not in %s", request, resp.Status, description)
		}
		return
	}
	expected := op.Responses.Status(resp.StatusCode)
	if expected == nil {
		expected = op.Responses.Default()
	}
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	content := expected.Value.Content[mediaType]
	if content == nil {
		t.Errorf("%s: %s with %q is not described", request, resp.Status, mediaType)
		return
	}
	if content.Schema == nil {
		return
	}

	// A JSON response is one line. A stream may never end, so only its first line is checked.
	rest := bufio.NewReader(resp.Body)
	line, _ := rest.ReadBytes('\n')
	if err := validate(content, line); err != nil {
		t.Errorf("%s: %s: %v", request, resp.Status, err)
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(line), rest), resp.Body}
}

func validate(content *openapi3.MediaType, body []byte) error {
	var value any
	if err := json.Unmarshal(body, &value); err != nil {
		return err
	}
	return content.Schema.Value.VisitJSON(value, openapi3.EnableJSONSchema2020())
}

// askCoordinator sends every described GET request to a coordinator, which serves some that a frontend refuses, and requests
// some plans. ask checks the responses.
func askCoordinator(t *testing.T, client *http.Client) {
	t.Helper()
	const query = "?user=u1&name=u1&any=u1&server=one.example.org"
	values := strings.NewReplacer("{name}", settled, "{node}", "c1", "{file}", "metrics.txt")
	for path, item := range described(t).Paths.Map() {
		if item.Get != nil && path != "/v1/list" {
			resp := ask(t, client, http.MethodGet, values.Replace(path)+query, "")
			t.Logf("GET %s: %s", path, resp.Status)
			resp.Body.Close()
		}
	}

	for path, body := range map[string]string{
		"/v1/backends":        `{"server":"three.example.org","host":"127.0.0.1"}`,
		"/v1/backends/rename": `{"old":"one.example.org","new":"four.example.org"}`,
		"/v1/backends/token":  `{"server":"five.example.org"}`,
		"/v1/events":          `{"subject":"a test","event":"run"}`,
		"/v1/forget":          `{"server":"one.example.org"}`,
		"/v1/names":           `{"backends":["one"],"mailboxes":["anna"],"users":true}`,
		"/v1/plans":           `{"step":"show","command":"test","digest":"00"}`,
		"/v1/users/lock":      `{"user":"u3","reason":"test","force":true}`,
		"/v1/users/test":      `{"user":"u1"}`,
	} {
		resp := ask(t, client, http.MethodPost, path, body)
		t.Logf("POST %s: %s", path, resp.Status)
		resp.Body.Close()
	}
}
