//go:build cyrus

package differential

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

// perform returns the response to a step. Any response is right, and so is a lost connection: Cyrus exits at some inputs.
func (p *pair) perform(step string) (response string, err error) {
	verb, rest, _ := strings.Cut(expand(step), " ")
	subject, rest, _ := strings.Cut(rest, " ")
	switch verb {
	case "imap":
		return p.imap(subject, rest)
	case "deliver":
		return p.deliver(rest, strings.Split(subject, ",")...)
	case "sieve":
		return p.sieve(subject, rest)
	case "http":
		return p.http(subject, rest)
	case "run":
		n, words := p.backend, strings.Fields(rest)
		if subject == "replica" {
			n = p.replica
			p.expired = p.expired || words[0] == "cyr_expire" || words[0] == "ipurge"
		}
		out, err := n.Exec(words[0], words[1:]...)
		p.jobOutput += "\n" + out
		return "OK", err
	case "stop-replica":
		if p.replica.Running() {
			must(p.t, p.replica.Stop())
		}
	case "split-log":
		p.splitLog()
	default:
		p.t.Fatalf("unknown step %q", step)
	}
	return "OK", nil
}

// splitLog makes the backlog so far the file that sync_client works on, as if it had taken that file only now. Later changes go
// to the next one. It does nothing while the replica runs.
func (p *pair) splitLog() {
	log := p.backend.Dir() + "/conf/sync/log"
	later, err := os.ReadFile(log)
	if err != nil || p.replica.Running() {
		return
	}
	earlier, _ := os.ReadFile(log + "-run")            // absent if it has taken none
	if err := os.Rename(log, log+"-run"); err == nil { // this keeps the owner
		must(p.t, os.WriteFile(log+"-run", append(earlier, later...), 0o600))
	}
}

func (p *pair) imap(user, command string) (string, error) {
	if p.sessions[user] == nil {
		c, err := imapline.Login(p.cluster.Addr("f1", "imap"), user, password)
		if err != nil {
			return "", err
		}
		p.t.Cleanup(func() { c.Close() })
		p.sessions[user] = c
	}

	r, err := p.sessions[user].Do("%s", command)
	if err != nil {
		delete(p.sessions, user)
	}
	return r.Status + " " + r.Text, err
}

func (p *pair) deliver(message string, recipients ...string) (string, error) {
	c, err := lmtpline.Dial(p.cluster.Addr("f1", "lmtp"))
	if err != nil {
		return "", err
	}
	defer c.Close()

	replies, err := c.Deliver(message, recipients...)
	for _, r := range replies {
		if r.Code == 250 {
			return "OK", err
		}
	}
	return fmt.Sprint("NO ", replies), err
}

func (p *pair) sieve(user, command string) (string, error) {
	c, err := net.Dial("tcp", p.cluster.Addr("f1", "sieve"))
	if err != nil {
		return "", err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(imapline.Timeout))

	lines := bufio.NewScanner(c)
	status := func() string {
		for lines.Scan() {
			if !strings.HasPrefix(lines.Text(), `"`) {
				return lines.Text()
			}
		}
		return "connection closed"
	}
	status()
	fmt.Fprintf(c, "AUTHENTICATE \"PLAIN\" %q\r\n", base64.StdEncoding.EncodeToString([]byte("\x00"+user+"\x00"+password)))
	status()
	fmt.Fprintf(c, "%s\r\n", command)
	return status(), lines.Err()
}

// http takes a method, a path, and the body or the destination of MOVE.
func (p *pair) http(user, request string) (string, error) {
	method, rest, _ := strings.Cut(request, " ")
	target, body, _ := strings.Cut(rest, " ")
	base, header := "http://"+p.cluster.Env("F1_DAV"), http.Header{}
	if method == "MOVE" {
		header.Set("Destination", base+body)
		body = ""
	}
	if body != "" {
		header.Set("Content-Type", map[string]string{".ics": "text/calendar", ".vcf": "text/vcard", "": "application/xml"}[path.Ext(target)])
	}

	req, err := http.NewRequestWithContext(p.t.Context(), method, base+target, strings.NewReader(body))
	must(p.t, err)
	req.Header = header
	req.SetBasicAuth(user, password)
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: imapline.Timeout}).Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	if res.StatusCode/100 == 2 {
		return "OK", err
	}
	return fmt.Sprintf("NO %d %s", res.StatusCode, text[max(0, len(text)-90):]), err
}
