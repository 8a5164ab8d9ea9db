package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/internal/auth/authtest"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

const (
	returningUsers   = 100
	returningClients = 4
)

// What is left of the latest release's rate of short sessions, for users who have logged in before? With LDAP, a user returns
// either within users.remember or after it. The release's cache lasts for the whole run.
func BenchmarkSignOnReturning(b *testing.B) {
	var people []string
	var lines []byte
	for i := range returningUsers {
		people = append(people, authtest.Person(fmt.Sprint("p", i)))
		lines = fmt.Appendf(lines, "p%[1]d:{PLAIN}p%[1]d-pw\n", i) // the cheapest hash shows any other cost best
	}
	slapd := authtest.StartQuietSlapd(b, people...)
	users, secret := filepath.Join(b.TempDir(), "users"), filepath.Join(b.TempDir(), "secret")
	for path, text := range map[string][]byte{users: lines, secret: []byte(authtest.Secret)} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			b.Fatal(err)
		}
	}

	frontend := func(bin string, set ...string) string {
		o := harness.Options{Coordinators: 1, Bin: bin}
		for _, s := range append(set, "imap.autocreate=true") {
			o.Args = append(o.Args, "--set", "f1/"+s)
		}
		addr := harness.Start(b, o).Addr("f1", "imap")
		returnOnce(b, addr) // creates the inboxes
		return addr
	}
	var ldap []string
	for _, s := range []string{`urls=["` + slapd.URL + `"]`, "allow_plaintext=true", "bind_dn=" + authtest.Service, "bind_password_file=" + secret,
		"base=" + authtest.People, "filter=(uid=%u)"} {
		ldap = append(ldap, "users.ldap.campus."+s)
	}
	release := harness.Latest().Programs(b)
	releaseLDAP := frontend(release, ldap...)

	for _, c := range []struct{ name, release, now string }{
		{"file", frontend(release, "users.file="+users), frontend("", "users.file="+users)},
		{"LDAP", releaseLDAP, frontend("", ldap...)},
		{"LDAP-expired", releaseLDAP, frontend("", append(ldap, "users.remember=1ns")...)},
	} {
		b.Run(c.name, func(b *testing.B) {
			var ratios []float64
			var before, after time.Duration
			for b.Loop() { // short turns, so that both meet the same load on the machine
				then, now := returnOnce(b, c.release), returnOnce(b, c.now)
				ratios, before, after = append(ratios, float64(then)/float64(now)), before+then, after+now
			}
			slices.Sort(ratios)
			b.ReportMetric(float64(before)/float64(after), "of-the-release")
			b.ReportMetric(ratios[len(ratios)/2], "median-of-the-release")
			b.ReportMetric(float64(len(ratios)*returningUsers)/after.Seconds(), "sessions/s")
		})
	}
}

// returnOnce returns the time in which every user logs in, selects the inbox and logs out.
func returnOnce(b *testing.B, addr string) time.Duration {
	var clients errgroup.Group
	clients.SetLimit(returningClients)
	began := time.Now()
	for i := range returningUsers {
		clients.Go(func() error {
			user := fmt.Sprint("p", i)
			c, err := imapline.Login(addr, user, user+"-pw")
			if err != nil {
				return err
			}
			defer c.Close()
			if _, err = c.OK("SELECT INBOX"); err == nil {
				_, err = c.OK("LOGOUT")
			}
			return err
		})
	}
	if err := clients.Wait(); err != nil {
		b.Fatal(err)
	}
	return time.Since(began)
}
