package bench

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
	"murder/internal/auth/ldap"
	"murder/internal/auth/oidc"
	"murder/internal/tlsconf"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

const (
	directoryUsers = 10_000
	directoryConns = 4
)

var byIMAP = auth.Conn{Protocol: "imap"}

// directory starts a real one with many users.
func directory(b *testing.B) (*authtest.Slapd, ldap.Config) {
	b.Helper()
	people := make([]string, directoryUsers)
	for i := range people {
		people[i] = authtest.Person(fmt.Sprint("p", i))
	}
	slapd := authtest.StartQuietSlapd(b, people...)
	cas, err := tlsconf.LoadCAs(slapd.CA)
	if err != nil {
		b.Fatal(err)
	}
	return slapd, ldap.Config{
		Name: "ldap.campus", URLs: []string{slapd.URL}, AllowPlaintext: true, TLS: func(string) *tls.Config { return &tls.Config{RootCAs: cas, MinVersion: tls.VersionTLS12} },
		BindDN: authtest.Service, Password: func() (string, error) { return authtest.Secret, nil }, Base: authtest.People, Filter: "(uid=%u)",
		Connections: directoryConns, Timeout: 2 * time.Second, Logger: slog.New(slog.DiscardHandler),
	}
}

func openLDAP(b *testing.B, cfg ldap.Config) *ldap.Source {
	b.Helper()
	s, err := ldap.New(cfg)
	if err != nil {
		b.Fatal(err)
	}
	return s
}

func verify(b *testing.B, s auth.Source, n int) error {
	user := fmt.Sprint("p", n%directoryUsers)
	_, err := s.Verify(b.Context(), user, user+"-pw", byIMAP)
	return err
}

// How many passwords does a directory check by the connections that we keep, how many if each login made its own, and how
// many for the fastest client that there can be? And when all its users come back at once, as after a restart: how soon are
// they in, and by how many connections?
func BenchmarkSignOnDirectory(b *testing.B) {
	slapd, cfg := directory(b)
	busy := func() time.Duration { return ownCPU() + cpuOf(slapd.PID()) }
	var each, work time.Duration // of one question among many: passed, and computed by both sides
	run := func(b *testing.B, clients int, open func(int) (*bare, error), op func(c *bare, n int) error) {
		b.Helper()
		before := busy()
		measure(b, clients, open, (*bare).close, op)
		each, work = b.Elapsed()/time.Duration(b.N), (busy()-before)/time.Duration(b.N)
		b.ReportMetric(float64(work.Microseconds()), "cpu-µs/login")
		note(b.Name()+"/processor", work)
	}
	nothing := func(int) (*bare, error) { return nil, nil }
	for _, url := range []string{slapd.Secure, slapd.URL} {
		cfg := cfg
		cfg.URLs = []string{url}
		kind, _, _ := strings.Cut(url, ":")
		b.Run(kind+"/connection=new", func(b *testing.B) {
			run(b, 8, nothing, func(_ *bare, n int) error {
				s := openLDAP(b, cfg)
				defer s.Close()
				return verify(b, s, n)
			})
		})
		b.Run(kind+"/connection=bare", func(b *testing.B) {
			run(b, directoryConns, func(int) (*bare, error) { return dialBare(url, cfg.TLS("")) }, (*bare).login)
		})
		b.Run(kind+"/connection=kept", func(b *testing.B) {
			s := openLDAP(b, cfg)
			defer s.Close()
			run(b, 8, nothing, func(_ *bare, n int) error { return verify(b, s, n) })
		})
	}
	b.Run("everybody", func(b *testing.B) {
		for range b.N {
			before := files(b)
			source := openLDAP(b, cfg)
			s := auth.Remember(source, auth.RememberConfig{Name: cfg.Name, For: time.Minute})
			var connected, all sync.WaitGroup
			connected.Add(directoryUsers)
			passwords := make(chan struct{})
			for n := range directoryUsers {
				all.Go(func() {
					growStack(1)
					connected.Done()
					<-passwords
					if err := verify(b, s, n); err != nil {
						b.Error(err)
					}
				})
			}
			connected.Wait()
			began, computed := time.Now(), busy()
			close(passwords)
			all.Wait()
			b.ReportMetric(float64(time.Since(began))/float64(directoryUsers*each), "of-the-time-that-the-directory-needs")
			b.ReportMetric(float64(busy()-computed)/float64(directoryUsers*work), "of-the-processor-time")
			b.ReportMetric(float64(files(b)-before), "connections")
			source.Close()
		}
	})
}

// growStack gives a goroutine the stack that a session has by the time it hears a password: TLS has taken that much.
//
//go:noinline
func growStack(n byte) byte {
	var frame [8 << 10]byte
	frame[n] = n
	return frame[n/2]
}

// files counts the descriptors of this process.
func files(b *testing.B) int {
	b.Helper()
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		b.Fatal(err)
	}
	return len(open)
}

// What does a login cost the frontend whose password is remembered, beside one of the users file, and with no other source
// at all?
func BenchmarkSignOnMemory(b *testing.B) {
	slapd := authtest.StartQuietSlapd(b, authtest.Person("alice"))
	login := func(b *testing.B, c *harness.Cluster, user, password string) {
		b.Helper()
		busy := cpuOf(c.PID("f1"))
		measure(b, 4, func(int) (struct{}, error) { return struct{}{}, nil }, func(struct{}) {}, func(struct{}, int) error {
			conn, err := imapline.Login(c.Addr("f1", "imap"), user, password)
			if err == nil {
				conn.Close()
			}
			return err
		})
		each := (cpuOf(c.PID("f1")) - busy) / time.Duration(b.N)
		b.ReportMetric(float64(each.Microseconds()), "cpu-µs/login")
		note(b.Name(), each)
	}
	set := []string{"--set", "f1/imap.autocreate=true"}
	alone := harness.Start(b, harness.Options{Coordinators: 1, Args: set})
	b.Run("source=file", func(b *testing.B) { login(b, alone, "u1", "labpass") })
	secret := filepath.Join(b.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(authtest.Secret), 0o600); err != nil {
		b.Fatal(err)
	}
	for _, s := range []string{`urls=["` + slapd.URL + `"]`, "allow_plaintext=true", "bind_dn=" + authtest.Service, "bind_password_file=" + secret, "base=" + authtest.People, "filter=(uid=%u)"} {
		set = append(set, "--set", "f1/users.ldap.campus."+s)
	}
	both := harness.Start(b, harness.Options{Coordinators: 1, Args: set})
	b.Run("source=LDAP-behind-the-file", func(b *testing.B) { login(b, both, "u1", "labpass") })
	b.Run("source=LDAP-remembered", func(b *testing.B) { login(b, both, "alice", "alice-pw") })
}

// What does a token cost beside the bare check of its signature?
func BenchmarkSignOnToken(b *testing.B) {
	issuer := authtest.StartIssuer(b)
	issuer.NewMicrosoftKey("rsa")
	issuers := oidc.New(oidc.Config{Name: "oidc.campus", Issuer: issuer.URL, Audience: []string{"imap"}, Logger: slog.New(slog.DiscardHandler)})
	for _, key := range []string{"one", "rsa"} {
		token := issuer.Token(key, issuer.Claims("alice", nil))
		public := issuer.Public(key)
		check := func() error {
			parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256, jose.RS256})
			if err != nil {
				return err
			}
			var claims map[string]any
			return parsed.Claims(public, &claims)
		}
		login := func() error { _, err := issuers.Verify(b.Context(), token); return err }
		for name, f := range map[string]func() error{"token=signature": check, "token=login": login} {
			b.Run(key+"/"+name, func(b *testing.B) {
				busy := ownCPU()
				for b.Loop() {
					if err := f(); err != nil {
						b.Fatal(err)
					}
				}
				each := (ownCPU() - busy) / time.Duration(b.N)
				b.ReportMetric(float64(each.Nanoseconds()), "cpu-ns/op")
				note(b.Name(), each)
			})
		}
	}
}

// ownCPU is the time that this process has computed, which others on the machine do not lengthen.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
