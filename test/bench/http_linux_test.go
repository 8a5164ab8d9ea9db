package bench

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// BenchmarkHTTP reports the frontend's peak memory for small and large bodies.
func BenchmarkHTTP(b *testing.B) {
	cyrus.Require(b)
	ours := startDAV(b)
	for _, size := range []int64{1 << 20, 256 << 20} {
		b.Run(fmt.Sprintf("body=%dMiB", size>>20), func(b *testing.B) {
			b.SetBytes(2 * size)
			for b.Loop() {
				if err := davRequest(http.DefaultTransport, ours.addr, "u2", "POST", fmt.Sprint("/dav/", size), io.LimitReader(filler{}, size)); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(peakOf(ours.pid))/(1<<20), "peak-MiB")
		})
	}
}

func davRequest(rt http.RoundTripper, addr, user, method, path string, body io.Reader) error {
	req, err := http.NewRequest(method, "http://"+addr+path, body)
	if err != nil {
		return err
	}
	req.SetBasicAuth(user, password)
	req.Header.Set("Depth", "1")
	if body != nil {
		req.Header.Set("Content-Type", "text/calendar")
	}
	res, err := rt.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode >= 300 {
		text, _ := io.ReadAll(res.Body)
		return fmt.Errorf("%s %s: %s: %s", method, path, res.Status, text)
	}
	_, err = io.Copy(io.Discard, res.Body)
	return err
}

// startDAV starts a frontend, and a stub backend with the user u2.
func startDAV(b *testing.B) target {
	n, err := loopback.Claim()
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { n.Release() })
	ln, err := net.Listen("tcp", n.Host(12)+":80")
	if err != nil {
		b.Fatal(err)
	}
	stub := &http.Server{Handler: http.HandlerFunc(serveDAVStub)}
	go func() { _ = stub.Serve(ln) }() // until Close
	b.Cleanup(func() { stub.Close() })

	o := cyrus.Options{Net: n, Backends: 1, HTTP: true}
	args, err := cyrus.ClusterArgs(o)
	if err != nil {
		b.Fatal(err)
	}
	cluster := harness.Start(b, harness.Options{Net: n, Coordinators: 1, Args: append(args, "--backend", "stub="+n.Host(12)+",http=80")})
	master, err := dialMupdate(cluster.Addr("c1", "mupdate"))
	if err != nil {
		b.Fatal(err)
	}
	defer master.Close()
	errs, err := master.Batch(b.Context(), []mbox.Write{{Kind: mbox.Activate, Name: "user.u2", Location: mbox.At("stub", "default"), ACL: "u2\tlr\t"}})
	if err := cmp.Or(append(errs, err)...); err != nil {
		b.Fatal(err)
	}
	return target{name: "murder", addr: cluster.Env("F1_DAV"), pid: cluster.PID("f1")}
}

// serveDAVStub discards the request's body, and responds to /dav/N with N bytes.
func serveDAVStub(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // the client reports a broken connection
	length := strings.TrimPrefix(r.URL.Path, "/dav/")
	size, _ := strconv.ParseInt(length, 10, 64)
	w.Header().Set("Content-Length", length)
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = io.CopyN(struct{ io.Writer }{w}, filler{}, size) // ReadFrom would send the header separately
}

// filler is an endless body whose content does not matter.
type filler struct{}

func (filler) Read(p []byte) (int, error) { return len(p), nil }
