package bench

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/test/kit/harness"
	"murder/test/kit/mupdateline"
)

// What does the console cost with a large map? The size is $MURDER_BENCH_CONSOLE (default 1,000,000), with ten
// mailboxes per user, on one coordinator and one frontend. "viewers" is the CPU time of both nodes, less their idle
// use, while ten people reload the overview every 10 s. They do so at different moments, so they share no response.
func BenchmarkConsole(b *testing.B) {
	size, err := strconv.Atoi(os.Getenv("MURDER_BENCH_CONSOLE"))
	if err != nil {
		size = 1_000_000
	}
	check := func(b *testing.B, err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	// No snapshot may fall into a measurement.
	c := harness.Start(b, harness.Options{Coordinators: 1, Args: []string{"--set", "cluster.snapshot_interval=1h"}})
	user := func(n int) string { return fmt.Sprintf("%06x-smith%d", uint32(n)*2654435761>>8, n) }
	check(b, register(c.Addr("c1", "mupdate"), size, user))
	c.AwaitEqual(b)

	var link struct{ URL string }
	check(b, c.MurderctlJSON(b.Context(), "c1", &link, "console"))
	base, token, _ := strings.Cut(link.URL, "/login?token=")
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	login, err := client.PostForm(base+"/login", url.Values{"token": {token}})
	check(b, err)
	cookie := login.Cookies()[0]
	login.Body.Close()
	get := func(b *testing.B, path string) (page string, took time.Duration) {
		r, err := http.NewRequest(http.MethodGet, base+path, nil)
		check(b, err)
		r.AddCookie(cookie)
		began := time.Now()
		resp, err := client.Do(r)
		check(b, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if check(b, err); resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusSeeOther {
			b.Fatalf("%s: %s", path, resp.Status)
		}
		return string(body), time.Since(began)
	}
	report := func(b *testing.B, times []time.Duration) {
		slices.Sort(times)
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(times[len(times)/2].Seconds()*1000, "p50-ms")
		b.ReportMetric(times[len(times)*99/100].Seconds()*1000, "p99-ms")
	}

	b.Run("viewers", func(b *testing.B) {
		const window = 20
		load := func(second func()) float64 {
			cpu := func() time.Duration { return cpuOf(c.PID("c1")) + cpuOf(c.PID("f1")) }
			before, began := cpu(), time.Now()
			for range window {
				second()
				time.Sleep(time.Second + time.Millisecond)
			}
			return 100 * float64(cpu()-before) / float64(time.Since(began))
		}
		get(b, "/")
		idle := load(func() {})
		var times []time.Duration
		busy := load(func() {
			_, took := get(b, "/")
			times = append(times, took)
		})
		report(b, times)
		b.ReportMetric(busy-idle, "%core")
		b.ReportMetric(idle, "idle-%core")
	})
	for page, _ := get(b, "/mailboxes?q=smith"); strings.Contains(page, "may be incomplete"); { // the index is being built
		page, _ = get(b, "/mailboxes?q=smith")
	}
	for _, search := range []struct {
		name string
		text func(user string) string
	}{
		{"prefix", func(user string) string { return user[:1+rand.IntN(6)] }},
		{"substring", func(user string) string { return user[8:min(len(user), 13+rand.IntN(5))] }},
	} {
		b.Run(search.name, func(b *testing.B) {
			var times []time.Duration
			for range 1000 {
				_, took := get(b, "/mailboxes?q="+search.text(user(rand.IntN(size/10))))
				times = append(times, took)
			}
			report(b, times)
		})
	}
}

// register fills the map through many pipelined MUPDATE connections.
func register(addr string, size int, user func(int) string) error {
	const writers = 64
	var all errgroup.Group
	for w := range writers {
		all.Go(func() error {
			conn, err := mupdateline.Login(addr, "cyrus", "labpass")
			if err != nil {
				return err
			}
			defer conn.Close()
			for n := w; n < size/10; n += writers {
				name, tag := user(n), ""
				for folder := range 10 {
					mailbox := strings.TrimSuffix(fmt.Sprintf("user.%s.folder%d", name, folder), ".folder0")
					if tag, err = conn.Send("ACTIVATE", mailbox, fmt.Sprintf("b%d!default", 1+n%2), name+"\tlrswipkxtecdan\t"); err != nil {
						return err
					}
				}
				for {
					row, err := conn.Next()
					if err != nil || row.Kind != "OK" {
						return fmt.Errorf("registering %s: %+v, %w", name, row, err)
					}
					if row.Tag == tag {
						break
					}
				}
			}
			_, err = conn.Send("LOGOUT")
			return err
		})
	}
	return all.Wait()
}
