package admin

import (
	"context"
	"io"
	"net/http"
	"reflect"
)

// HandleDownload is Handle for a response that is a stream of bytes, without a time limit. An error after the first write aborts
// the connection, so that the client cannot take a part for the whole.
func (e Endpoint[In, Out]) HandleDownload(f func(context.Context, In, io.Writer) error) Route {
	e.json, e.Response.MediaType = true, mediaBinary
	return e.HandleRaw(patient(workEvery, func(w http.ResponseWriter, r *http.Request) {
		var in In
		r.Body = http.MaxBytesReader(w, r.Body, maxRequest)
		if err := read(r, &in); err != nil {
			writeError(w, err)
			return
		}

		trail, body := trailOf(r.Context()), &startedWriter{ResponseWriter: w, stall: streamStall}
		trail.begin(r.Context(), reflect.ValueOf(in))
		err := f(r.Context(), in, body)
		trail.finish(reflect.Value{}, err)
		switch {
		case err == nil:
		case body.started:
			_ = http.NewResponseController(w).Flush() // the stream may end with the reason
			panic(http.ErrAbortHandler)
		default:
			writeError(w, err)
		}
	}))
}

// Download is Call for HandleDownload. The caller must close the result.
func (e Endpoint[In, Out]) Download(ctx context.Context, c *Client, in In) (io.ReadCloser, error) {
	resp, err := c.send(ctx, Route(e), in)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
