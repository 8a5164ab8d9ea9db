package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"strings"
)

// Endpoint declares a route once, for its handler and its clients. In and Out are the JSON types of the request's and the
// response's body.
type Endpoint[In, Out any] Route

// None is the request type of a route that reads no JSON, and the response type of one that responds with {}.
type None struct{}

func isNone[T any]() bool { return reflect.TypeFor[T]() == reflect.TypeFor[None]() }

// Handle attaches a handler that receives the decoded request and returns the response. An *Error sets the HTTP status.
// The request's field "by" holds Caller.Operator, not what the client has claimed.
func (e Endpoint[In, Out]) Handle(f func(context.Context, In) (Out, error)) Route {
	return e.HandleRequest(func(ctx context.Context, _ *http.Request, in In) (Out, error) { return f(ctx, in) })
}

// HandleRequest is Handle for a handler that reads the path, the query or a body that is not JSON.
func (e Endpoint[In, Out]) HandleRequest(f func(context.Context, *http.Request, In) (Out, error)) Route {
	e.Timeout, e.json = cmp.Or(e.Timeout, requestLimit), true
	serve := func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), e.Timeout)
		defer cancel()
		r.Body = http.MaxBytesReader(w, r.Body, cmp.Or(e.MaxBody, maxRequest))

		var in In
		if !isNone[In]() {
			if err := read(r, &in); err != nil {
				writeError(w, err)
				return
			}
		}
		request := reflect.ValueOf(&in).Elem()
		trailOf(ctx).begin(ctx, request)
		if by, ok := jsonField(request, "by"); ok {
			by.SetString(CallerOf(ctx).Operator(by.String()))
		}

		out, err := f(ctx, r, in)
		trailOf(ctx).finish(reflect.ValueOf(out), err)
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, http.StatusOK, out)
	}

	if e.Timeout > requestLimit {
		return e.HandleRaw(patient(workEvery, serve))
	}
	return e.HandleRaw(serve)
}

// HandleRaw attaches a handler that writes its own response.
func (e Endpoint[In, Out]) HandleRaw(h http.HandlerFunc) Route {
	if !isNone[In]() {
		e.Request.of = reflect.TypeFor[In]()
	}
	if !isNone[Out]() {
		e.Response.of = reflect.TypeFor[Out]()
	}
	e.serve = h
	return Route(e)
}

// Call sends a request to a node and decodes the response.
func (e Endpoint[In, Out]) Call(ctx context.Context, c *Client, in In) (out Out, err error) {
	err = c.do(ctx, Route(e), in, &out)
	return out, err
}

// Do is Call without a body.
func (e Endpoint[In, Out]) Do(ctx context.Context, c *Client) (out Out, err error) {
	err = c.do(ctx, Route(e), nil, &out)
	return out, err
}

// Undecoded returns the endpoint for a client that keeps the response as it is, with the fields of a newer node.
func (e Endpoint[In, Out]) Undecoded() Endpoint[In, json.RawMessage] {
	return Endpoint[In, json.RawMessage](e)
}

// At returns the endpoint with the next {wildcard} of its path filled in.
func (e Endpoint[In, Out]) At(value string) Endpoint[In, Out] {
	before, rest, _ := strings.Cut(e.Path, "{")
	_, after, _ := strings.Cut(rest, "}")
	e.Path = before + url.PathEscape(value) + after
	return e
}

// With returns the endpoint with a query parameter, once for each value.
func (e Endpoint[In, Out]) With(name string, values ...string) Endpoint[In, Out] {
	return e.WithQuery(url.Values{name: values})
}

// WithFlag is With for a parameter that is on whenever it is present.
func (e Endpoint[In, Out]) WithFlag(name string, on bool) Endpoint[In, Out] {
	if !on {
		return e
	}
	return e.With(name, "1")
}

// WithQuery is With for several parameters.
func (e Endpoint[In, Out]) WithQuery(query url.Values) Endpoint[In, Out] {
	all := url.Values{}
	maps.Copy(all, e.values)
	maps.Copy(all, query)
	e.values = all
	return e
}
