package surface

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
	"murder/mupdate"
	"murder/test/kit/harness"
)

const patience = 30 * time.Second

// Names of which the map tells everything that it can tell: one of its own, one that another backend claims, one that was
// deleted, one that is being created, one that is being moved.
const (
	settled, deleted, begun, moving = "user.anna", "user.berta", "user.carla", "user.dora"
)

// fill makes something of each kind that operators can ask about, and lets sessions go on until the test ends.
func fill(t *testing.T, c *harness.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := c.AwaitBackends(ctx); err != nil {
		t.Fatal(err)
	}
	backend := func(name string) *mupdate.Client {
		m, err := mupdate.Dial(ctx, mupdate.ClientConfig{Addresses: c.Addrs("mupdate")[:1], SASL: mupdate.Password("cyrus", "labpass")})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { m.Close() })
		return m
	}
	first, second := backend("one"), backend("two")
	at := mbox.At("one.example.org", "default")
	for _, err := range []error{
		first.Activate(ctx, settled, at, "anna\tlrswipkxtecdan\t"),
		first.Activate(ctx, deleted, at, "berta\tlrswipkxtecdan\t"),
		first.Delete(ctx, deleted),
		first.Reserve(ctx, begun, at),
		first.Activate(ctx, moving, at, "dora\tlrswipkxtecdan\t"),
		first.Deactivate(ctx, moving, at),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	var refused *mupdate.ResponseError
	if err := second.Activate(ctx, settled, mbox.At("two.example.org", "default"), "anna\tlrs\t"); !errors.As(err, &refused) {
		t.Fatalf("two backends hold one mailbox: %v", err)
	}
	conn, lines := dial(t, c.Addr("f1", "imap"))
	fmt.Fprint(conn, "a LOGIN cyrus labpass\r\nb CREATE user.u1\r\nc SELECT user.u1\r\n")
	if said := read(t, lines, func(line string) bool { return strings.HasPrefix(line, "c ") }); !strings.HasPrefix(said[len(said)-1], "c OK") {
		t.Fatalf("no mailbox to work in: %q", said)
	}
	// Some fields appear only for an outage.
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		var list admin.BackendList
		err := c.MurderctlJSON(t.Context(), "f1", &list, "backend", "list")
		if slices.ContainsFunc(list.Backends, func(b admin.Backend) bool { return b.Server == "one.example.org" && b.State == admin.BackendDown }) {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("one.example.org is not down: %+v, %v", list, err)
		}
	}
}

func dial(t *testing.T, addr string) (net.Conn, *bufio.Reader) {
	t.Helper()
	conn, err := (&net.Dialer{Timeout: patience}).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))
	return conn, bufio.NewReader(conn)
}

// read returns the lines up to the last of an answer.
func read(t *testing.T, r *bufio.Reader, last func(string) bool) (lines []string) {
	t.Helper()
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			t.Fatalf("after %q: %v", lines, err)
		}
		lines = append(lines, strings.TrimSpace(line))
		if last(line) {
			return lines
		}
	}
}

// documented matches a request in the reference of the admin API.
var documented = regexp.MustCompile("(?m)^\\| `([A-Z]+ /[^`]*)`")

// requests are those in the reference, and those that were promised.
func requests(t *testing.T, bin string, promised []string) (all []string) {
	t.Helper()
	for _, match := range documented.FindAllStringSubmatch(run(t, bin, "murderd", "admin-api"), -1) {
		all = append(all, match[1])
	}
	for _, line := range promised {
		if words := strings.Fields(line); words[0] == "route" {
			all = append(all, words[1]+" "+words[2])
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// routes are the requests that a listener knows: of others it says that there is no such request. A frontend refuses what
// would change the cluster.
func routes(t *testing.T, c *harness.Cluster, requests []string) []string {
	t.Helper()
	var lines []string
	for _, listener := range []struct{ name, network, addr string }{{"admin.socket", "unix", c.Env("F1_ADMIN")}, {"admin.listen", "tcp", c.Addr("f1", "http")}} {
		client := clientOf(listener.network, listener.addr)
		for _, request := range requests {
			method, path, _ := strings.Cut(request, " ")
			resp := ask(t, client, method, path, "")
			known := resp.StatusCode != http.StatusNotFound
			if !known { // a mailbox may be missing, too
				said, err := io.ReadAll(resp.Body)
				if err != nil {
					t.Fatal(err)
				}
				known = !bytes.Contains(said, []byte("no such request")) && !bytes.HasPrefix(said, []byte("here are "))
			}
			resp.Body.Close()
			if known {
				lines = append(lines, "route "+request+" at "+listener.name)
			}
		}
	}
	return lines
}

func clientOf(network, addr string) *http.Client {
	return &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}}}
}

func ask(t *testing.T, client *http.Client, method, path, body string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://murder"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	checkResponse(t, resp)
	return resp
}

// answers are the fields of what the admin API says.
func answers(t *testing.T, c *harness.Cluster) []string {
	t.Helper()
	client := clientOf("unix", c.Env("F1_ADMIN"))
	var lines []string
	for _, path := range strings.Fields(`/livez /readyz /healthz/cluster /v1/backends /v1/cluster/tokens /v1/conflicts /v1/details/` + settled + ` /v1/details/` + deleted +
		` /v1/details/` + begun + ` /v1/details/` + moving + ` /v1/digest /v1/findings /v1/history/` + settled + ` /v1/list /v1/mailboxes /v1/mailboxes/` + settled + ` /v1/mailboxes/user.nobody
		/v1/mailboxes/` + moving + ` /v1/migration /v1/recipients/u1 /v1/reservations /v1/search?q=anna /v1/sessions /v1/status`) {
		resp := ask(t, client, http.MethodGet, path, "")
		defer resp.Body.Close()
		kind := path
		for _, name := range []string{settled, deleted, begun, moving, "user.nobody", "u1"} {
			kind = strings.Replace(kind, "/"+name, "/{name}", 1)
		}
		lines = append(lines, decode(t, "answer "+kind, resp.Body)...)
	}
	coordinator := clientOf("unix", c.Env("C1_ADMIN"))
	for path, body := range map[string]string{
		"/v1/cluster/finalize": "{}",
		"/v1/cluster/tokens":   `{"role":"frontend"}`,
		"/v1/repair":           `{"do":"resolve","name":"` + settled + `","holder":"two.example.org"}`, // only the plan
	} {
		resp := ask(t, coordinator, http.MethodPost, path, body)
		lines = append(lines, decode(t, "answer POST "+path, resp.Body)...)
		resp.Body.Close()
	}
	return lines
}

// outputs are the fields of what the operator's tool says with -o json.
func outputs(t *testing.T, c *harness.Cluster) []string {
	t.Helper()
	var lines []string
	backup, users := filepath.Join(t.TempDir(), "map"), filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("anna:{PLAIN}secret:@admin\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"cluster token create --role frontend", "backend list", "backend status", "cluster health", "cluster status", "cluster token list",
		"cluster verify", "mailbox conflicts", "mailbox history " + settled, "mailbox list", "mailbox reservations", "mailbox show " + settled,
		"mailbox show " + deleted, "mailbox show " + begun, "node status", "session list", "user list -f " + users, "doctor", "backup save " + backup, "backup inspect " + backup, "backup verify " + backup,
		"user lock u2 --reason phished --force", "user locks", "events --kind admin", "mailbox resolve " + settled + " --holder two.example.org --yes"} {
		node := "f1"
		if strings.HasPrefix(command, "cluster token create") || strings.HasPrefix(command, "user lock") { // which a frontend may not do
			node = "c1"
		}
		out, err := c.Murderctl(t.Context(), node, append(strings.Fields(command), "-o", "json")...)
		if err != nil && len(out) == 0 { // doctor has something to say
			t.Fatal(err)
		}
		kind := regexp.MustCompile(` (user\.|u2|/|-).*`).ReplaceAllString(command, "")
		lines = append(lines, decode(t, "output "+kind, bytes.NewReader(out))...)
	}
	return lines
}

// decode reads all values of an answer: lists are sent as one after the other.
func decode(t *testing.T, where string, r io.Reader) (lines []string) {
	t.Helper()
	for values := json.NewDecoder(r); ; {
		var value any
		if err := values.Decode(&value); errors.Is(err, io.EOF) {
			return lines
		} else if err != nil {
			t.Fatalf("%s: %v", where, err)
		}
		lines = append(lines, fields(where+" ", value)...)
	}
}

// fields names all that is in a value of JSON, with its type.
func fields(path string, value any) (lines []string) {
	switch v := value.(type) {
	case map[string]any:
		for name, inner := range v {
			lines = append(lines, fields(path+"."+name, inner)...)
		}
	case []any:
		for _, inner := range v {
			lines = append(lines, fields(path+"[]", inner)...)
		}
	case string:
		return []string{path + " string"}
	case float64:
		return []string{path + " number"}
	case bool:
		return []string{path + " boolean"}
	}
	return lines
}

// capabilities are what each protocol announces.
func capabilities(t *testing.T, c *harness.Cluster) []string {
	t.Helper()
	var lines []string
	note := func(service string, words ...string) {
		for _, w := range words {
			lines = append(lines, service+" "+w)
		}
	}
	first := func(prefixes ...string) func(string) bool {
		return func(line string) bool {
			for _, p := range prefixes {
				if strings.HasPrefix(line, p) {
					return true
				}
			}
			return false
		}
	}
	_, r := dial(t, c.Addr("f1", "imap"))
	greeting := read(t, r, first("* OK"))[0]
	_, words, _ := strings.Cut(greeting, "[CAPABILITY ")
	words, _, _ = strings.Cut(words, "]")
	note("imap", strings.Fields(words)...)

	conn, r := dial(t, c.Addr("f1", "pop3"))
	fmt.Fprint(conn, "CAPA\r\n")
	for _, line := range read(t, r, first("."))[2:] {
		if !strings.HasPrefix(line, "IMPLEMENTATION") {
			note("pop3", several(line, "SASL")...)
		}
	}
	conn, r = dial(t, c.Addr("f1", "lmtp"))
	fmt.Fprint(conn, "LHLO client.example.org\r\n")
	for _, line := range read(t, r, first("250 "))[2:] {
		if line[3] == '-' { // the last names the session
			note("lmtp", several(line[4:], "AUTH")...)
		}
	}
	_, r = dial(t, c.Addr("f1", "sieve"))
	for _, line := range read(t, r, first("OK")) {
		name, value, _ := strings.Cut(strings.ReplaceAll(line, `"`, ""), " ")
		if name == "SASL" || name == "SIEVE" || name == "NOTIFY" || name == "EXTLISTS" {
			note("sieve", several(name+" "+value, name)...)
		} else if name != "OK" && name != "IMPLEMENTATION" {
			note("sieve", name)
		}
	}
	for _, id := range []string{"c1", "f1"} {
		_, r = dial(t, c.Addr(id, "mupdate"))
		for _, line := range read(t, r, first("* OK")) {
			line = strings.TrimPrefix(strings.ReplaceAll(line, `"`, ""), "* ")
			if !strings.HasPrefix(line, "OK") {
				note("mupdate "+id[:1], several(line, "AUTH")...)
			}
		}
	}
	return lines
}

// several makes a line of each word behind a name, in whose order nobody trusts.
func several(line, name string) []string {
	words := strings.Fields(line)
	if len(words) == 0 || words[0] != name {
		return []string{line}
	}
	var lines []string
	for _, w := range words[1:] {
		lines = append(lines, name+" "+w)
	}
	return lines
}
