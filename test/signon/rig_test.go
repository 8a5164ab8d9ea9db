//go:build cyrus

package signon

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"

	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

func TestMain(m *testing.M) { harness.Main(m) }

// rig is a frontend whose users are somewhere else.
type rig struct {
	*harness.Cluster
	t testing.TB
}

// start starts a frontend before two demo backends. Each of set is a key of its configuration.
func start(t testing.TB, set ...string) *rig {
	t.Helper()
	return startWith(t, harness.Options{}, set...)
}

func startWith(t testing.TB, o harness.Options, set ...string) *rig {
	t.Helper()
	o.Coordinators = 1
	o.Args = append(o.Args, "--set", "f1/imap.autocreate=true", "--set", "f1/users.pause=200ms")
	for _, s := range set {
		o.Args = append(o.Args, "--set", "f1/"+s)
	}
	return &rig{harness.Start(t, o), t}
}

// example returns the settings of a table as the documentation shows it. replace has other values for some of its keys:
// addresses and files of the test.
func example(t testing.TB, table string, replace map[string]string) (set []string) {
	t.Helper()
	return exampleOf(t, "# ", table, replace)
}

// exampleOf is example for a table of which the page has several: the first below a heading.
func exampleOf(t testing.TB, heading, table string, replace map[string]string) (set []string) {
	t.Helper()
	file := "../../docs/guides/authentication.md"
	if strings.HasPrefix(table, "users.ldap.") {
		file = "../../docs/guides/ldap.md"
	}
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), heading)
	text = strings.ReplaceAll(text, "\n   ", "\n") // examples in numbered steps are indented
	_, text, found := strings.Cut(text, "\n["+table+"]")
	text, _, _ = strings.Cut(text, "```")
	text, _, _ = strings.Cut(text, "\n[")
	var values map[string]any
	_, text, _ = strings.Cut(text, "\n") // a remark beside the name
	if err := toml.Unmarshal([]byte(text), &values); err != nil || !found || len(values) == 0 {
		t.Fatalf("the example of %s: %v %v", table, values, err)
	}
	for key, value := range replace {
		values[key] = value
	}
	for key, value := range values {
		text := fmt.Sprint(value)
		if list, ok := value.([]any); ok {
			text = strings.Trim(fmt.Sprintf("%q", list), "[]")
			text = "[" + strings.ReplaceAll(text, `" "`, `", "`) + "]"
		}
		set = append(set, table+"."+key+"="+text)
	}
	return set
}

// secretFile writes a password into a file of its own.
func secretFile(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// login returns what LOGIN is answered: "OK", or the response code of the refusal, or its first word.
func (r *rig) login(user, password string) string {
	r.t.Helper()
	return r.imap(func(c *imapline.Conn) error {
		_, err := c.OK("LOGIN %s %s", imapline.Quote(user), imapline.Quote(password))
		return err
	})
}

// plain is login by AUTHENTICATE PLAIN, to act as authz.
func (r *rig) plain(authz, user, password string) string {
	r.t.Helper()
	return r.imap(func(c *imapline.Conn) error {
		_, err := c.OK("AUTHENTICATE PLAIN %s", base64.StdEncoding.EncodeToString([]byte(authz+"\x00"+user+"\x00"+password)))
		return err
	})
}

func (r *rig) imap(try func(*imapline.Conn) error) string {
	r.t.Helper()
	c, err := imapline.Dial(r.Addr("f1", "imap"))
	if err != nil {
		r.t.Fatal(err)
	}
	defer c.Close()
	err = try(c)
	var refused *imapline.RefusedError
	switch {
	case err == nil:
		return "OK"
	case errors.As(err, &refused):
		_, text, _ := strings.Cut(refused.Error(), "[")
		code, _, _ := strings.Cut(text, "]")
		return code
	}
	return err.Error()
}

// ctl runs murderctl against the frontend and returns what it wrote and its exit code.
func (r *rig) ctl(stdin string, args ...string) (string, int) {
	r.t.Helper()
	bin, err := harness.Binaries()
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(bin, "murderctl"), append([]string{"--addr", r.Env("F1_ADMIN")}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		r.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// log returns the lines of the frontend's log that hold all of the words.
func (r *rig) log(words ...string) []string {
	r.t.Helper()
	data, err := os.ReadFile(r.Env("F1_LOG"))
	if err != nil {
		r.t.Fatal(err)
	}
	var found []string
lines:
	for line := range strings.Lines(string(data)) {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue lines
			}
		}
		found = append(found, line)
	}
	return found
}
