package site

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
)

// openConsole logs in with the link that the site has printed, and opens the backends' page.
func (s *site) openConsole(printed string) {
	link := regexp.MustCompile(`(https://127\.0\.0\.1:\d+)/login\?token=(\S+)`).FindStringSubmatch(printed)
	if link == nil {
		s.t.Fatalf("no console link in:\n%s", printed)
	}
	jar, _ := cookiejar.New(nil)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: s.tls}, Jar: jar, Timeout: patience}
	defer client.CloseIdleConnections()
	resp, err := client.PostForm(link[1]+"/login", url.Values{"token": {link[2]}})
	s.check("", err)
	resp.Body.Close()
	resp, err = client.Get(link[1] + "/backends")
	s.check("", err)
	defer resp.Body.Close()
	if page, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(page), "be2") {
		s.t.Fatalf("%s, %v: %s", resp.Status, err, page)
	}
}
