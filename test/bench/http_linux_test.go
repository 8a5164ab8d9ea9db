package bench

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

const (
	davCalendar = "/dav/calendars/user/u1/Default/"
	davEvent    = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:-//murder//bench//EN\r\nBEGIN:VEVENT\r\nUID:event%d\r\n" +
		"DTSTAMP:20240101T090000Z\r\nDTSTART:20400101T100000Z\r\nDURATION:PT1H\r\nSUMMARY:bench\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"
	davConns = 8
)

// BenchmarkHTTP compares the HTTP frontend with nginx as a plain reverse proxy, which neither authenticates nor routes.
// They take turns in short rounds, so that both see the same load on the machine. With the stub backend, which does no
// work, the ratio is that of the proxies' own cost. The body benchmarks report the frontend's peak memory.
func BenchmarkHTTP(b *testing.B) {
	cyrus.Require(b)
	if !cyrus.HasHTTP() {
		b.Skip("needs cyrus-caldav")
	}
	n, ours := startDAV(b)
	for i := range 20 {
		if err := davRequest(http.DefaultTransport, ours.addr, "u1", "PUT", fmt.Sprint(davCalendar, i, ".ics"), strings.NewReader(fmt.Sprintf(davEvent, i))); err != nil {
			b.Fatal(err)
		}
	}
	for i, c := range []struct{ name, backend, user, method, path string }{
		{"backend=cyrus/GET", n.Host(11), "u1", "GET", davCalendar + "0.ics"},
		{"backend=cyrus/PROPFIND", n.Host(11), "u1", "PROPFIND", davCalendar},
		{"backend=stub/GET", n.Host(12), "u2", "GET", "/dav/1024"},
	} {
		b.Run(c.name, func(b *testing.B) {
			nginx, stop, err := runPeers([]peer{{"nginx", "nginx", startNginxHTTP}}, c.backend+":80", "", func(int) string { return n.Host(60 + i) })
			defer stop()
			if err != nil {
				b.Fatal(err)
			}
			compareHTTP(b, append([]target{ours}, nginx...), func(rt http.RoundTripper, addr string) error {
				return davRequest(rt, addr, c.user, c.method, c.path, nil)
			})
		})
	}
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

// compareHTTP reports the rate and CPU time of each proxy, and the rate of the first divided by that of the second.
func compareHTTP(b *testing.B, proxies []target, request func(rt http.RoundTripper, addr string) error) {
	const each = 50 // requests per connection and round
	transport := &http.Transport{MaxIdleConnsPerHost: davConns, DisableCompression: true}
	defer transport.CloseIdleConnections()
	round := func(p target) time.Duration {
		began := time.Now()
		var conns errgroup.Group
		for range davConns {
			conns.Go(func() (err error) {
				for i := 0; i < each && err == nil; i++ {
					err = request(transport, p.addr)
				}
				return err
			})
		}
		if err := conns.Wait(); err != nil {
			b.Fatalf("%s: %v", p.name, err)
		}
		return time.Since(began)
	}
	took, cpu := make([]time.Duration, len(proxies)), make([]time.Duration, len(proxies))
	for i, p := range proxies {
		round(p) // starts the backend's processes
		cpu[i] = cpuOf(p.pid)
	}
	for b.Loop() {
		for i, p := range proxies {
			took[i] += round(p)
		}
	}
	requests := float64(b.N * davConns * each)
	for i, p := range proxies {
		b.ReportMetric(requests/took[i].Seconds(), p.name+"-req/s")
		b.ReportMetric(float64((cpuOf(p.pid)-cpu[i]).Microseconds())/requests, p.name+"-cpu-µs/req")
	}
	if len(proxies) > 1 {
		b.ReportMetric(took[1].Seconds()/took[0].Seconds(), "of-"+proxies[1].name)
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

// startDAV starts a frontend, Cyrus at host 11 with the user u1, and the stub at host 12 with u2. The other benchmarks'
// backends would be slowed by the conversations database that JMAP needs.
func startDAV(b *testing.B) (*loopback.Net, target) {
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
	o.Mupdate = cluster.Addr("c1", "mupdate")
	w := new(world)
	if w.rig, err = cyrus.New(o); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(w.rig.Close)
	err = cmp.Or(w.runInMemory(), w.rig.StartAll())
	for _, undo := range w.close {
		b.Cleanup(undo)
	}
	if err != nil {
		b.Fatal(err)
	}
	imap, err := w.rig.Node("be1").IMAP(admin)
	if err != nil {
		b.Fatal(err)
	}
	defer imap.Close()
	if _, err := imap.OK("CREATE user.u1"); err != nil {
		b.Fatal(err)
	}
	master, err := dialMupdate(o.Mupdate)
	if err != nil {
		b.Fatal(err)
	}
	defer master.Close()
	errs, err := master.Batch(b.Context(), []mbox.Write{{Kind: mbox.Activate, Name: "user.u2", Location: mbox.At("stub", "default"), ACL: "u2\tlr\t"}})
	if err := cmp.Or(append(errs, err)...); err != nil {
		b.Fatal(err)
	}
	return n, target{name: "murder", addr: cluster.Env("F1_DAV"), pid: cluster.PID("f1")}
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

func startNginxHTTP(dir, addr, _, at string) ([]string, error) {
	conf := filepath.Join(dir, "conf")
	text := fmt.Sprintf(`daemon off;
user root;
worker_processes 2;
pid %[1]s/pid;
error_log %[1]s/log;
events {}
http {
  access_log off;
  keepalive_requests 1000000;
  client_body_temp_path %[1]s/body;
  proxy_temp_path %[1]s/proxy;
  fastcgi_temp_path %[1]s/fastcgi;
  uwsgi_temp_path %[1]s/uwsgi;
  scgi_temp_path %[1]s/scgi;
  upstream backend { server %[3]s; keepalive 16; keepalive_requests 1000000; }
  server {
    listen %[2]s;
    location / { proxy_pass http://backend; proxy_http_version 1.1; proxy_set_header Connection ""; }
  }
}
`, dir, addr, at)
	return []string{"-e", dir + "/log", "-p", dir, "-c", conf}, os.WriteFile(conf, []byte(text), 0o644)
}
