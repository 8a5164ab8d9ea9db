package admin

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime/debug"
)

// NewLocalClient returns a client that calls a handler in this process, as the Caller in each request's context.
// It buffers responses, so it is not for streams.
func NewLocalClient(api http.Handler) *Client {
	return &Client{base: "http://node", http: &http.Client{Transport: localTransport{api}}}
}

type localTransport struct{ api http.Handler }

func (t localTransport) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	defer func() { // as http.Server does, so that one request cannot end the process
		if p := recover(); p != nil {
			slog.Error("panic in the admin API", "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	r = r.Clone(r.Context())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	defer r.Body.Close()
	w := &localResponse{header: http.Header{}, code: http.StatusOK}
	t.api.ServeHTTP(w, r)
	return &http.Response{StatusCode: w.code, Status: http.StatusText(w.code), Header: w.header, Body: io.NopCloser(&w.Buffer)}, nil
}

type localResponse struct {
	bytes.Buffer
	header http.Header
	code   int
}

func (w *localResponse) Header() http.Header { return w.header }

func (w *localResponse) WriteHeader(code int) {
	if code >= http.StatusOK {
		w.code = code
	}
}
