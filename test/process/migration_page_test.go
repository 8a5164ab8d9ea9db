package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/internal/config"
	"murder/internal/mbox"
	"murder/test/kit/harness"
	"murder/test/kit/manual"
	"murder/test/kit/oldmaster"
)

// reader types what the page on migration says, at a site whose other machines are files.
type reader struct {
	t     *testing.T
	page  *manual.Page
	path  string // of the page
	dir   string
	paths *strings.Replacer
	env   []string
}

func newReader(t *testing.T, old *oldmaster.Master) *reader {
	t.Helper()
	bin, err := harness.Binaries()
	if err != nil {
		t.Fatal(err)
	}
	r := &reader{t: t, dir: t.TempDir()}
	r.openPage("migration.md")
	r.paths = strings.NewReplacer("config import", "config import --secrets "+r.dir+"/murder/secrets", "config check", "config check --config "+r.dir+"/murder/murderd.toml", "/etc/murder", r.dir+"/murder", "192.0.2.10", old.Addr())
	r.env = append(os.Environ(), "PATH="+r.dir+"/bin:"+bin+":"+os.Getenv("PATH"), "SITE="+r.dir)
	login := "mupdate_authname: " + oldmaster.User + "\nmupdate_password: " + oldmaster.Password + "\nservername: be1.example.org\n"
	r.file("mupdate.example.org", "servername: mupdate.example.org\nadmins: cyrus murder\nquotawarn: 90\n")
	r.file("be1.example.org", login)
	r.file("be2.example.org", "mupdate_authname: be2\nmupdate_password: x\nservername: be2.example.org\n")
	r.file("murder/secrets/.keep", "")
	r.file("bin/scp", "#!/bin/sh\ncp \"$SITE/${1%%:*}\" \"$2\"\n")
	r.file("bin/ssh", "#!/bin/sh\n[ \"$2\" = sh ] || exec cat \"$SITE/dump\"\nIMAPD_CONF=\"$SITE/${1#root@}\" exec sh\n")
	r.file("bin/su", "#!/bin/sh\nexec sh -c \"$5\"\n")
	r.file("bin/ctl_mboxlist", "#!/bin/sh\n")
	return r
}

func (r *reader) openPage(name string) {
	r.t.Helper()
	path := filepath.Join("../../docs/guides", name)
	page, err := manual.Read(path)
	if err != nil {
		r.t.Fatal(err)
	}
	r.page, r.path = page, path
}

// finishPage checks that every block was run, and that the commands in the prose exist.
func (r *reader) finishPage() {
	r.t.Helper()
	for _, block := range r.page.Left() {
		r.t.Errorf("nobody has typed this: %s", block)
	}

	text, err := os.ReadFile(r.path)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, command := range regexp.MustCompile("`(murderctl [^`]+)`").FindAllStringSubmatch(string(text), -1) {
		r.shell(command[1] + " --help")
	}
}

func (r *reader) file(name, text string) {
	r.t.Helper()
	path := filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o750); err != nil {
		r.t.Fatal(err)
	}
}

// types runs the next block below a heading.
func (r *reader) types(heading string) string {
	r.t.Helper()
	return r.shell(r.take(heading))
}

func (r *reader) take(heading string) string {
	r.t.Helper()
	block, err := r.page.Take(heading)
	if err != nil {
		r.t.Fatal(err)
	}
	return block
}

// shell runs commands, and again if they ask for it: a new leader wants to have seen for a while who writes where.
func (r *reader) shell(block string) string {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*patience)
	defer cancel()
	for {
		cmd := exec.CommandContext(ctx, "sh", "-e", "-c", r.paths.Replace(block))
		cmd.Dir, cmd.Env = r.dir, r.env
		out, err := cmd.CombinedOutput()
		switch {
		case err == nil:
			return string(out)
		case !strings.Contains(string(out), "repeat the command in a few seconds"):
			r.t.Fatalf("%s%v\n%s", block, err, out)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// A site is taken over, given back, and taken over for good, by the commands of the page.
func TestMigrationPage(t *testing.T) {
	t.Parallel()
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	old.Set(mbox.Entry{Name: "user.old", Location: "be1.example.org!default", State: mbox.Active, ACL: "old\tlrs\t"})
	r := newReader(t, old)

	const first = "1. Create the cluster"
	r.types(first)
	r.types(first)
	conf, err := config.Load(filepath.Join(r.dir, "murder/murderd.toml"))
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--demo-backends", "0"}
	for _, id := range []string{"c1", "c2", "c3"} {
		for key, value := range map[string]string{"master": conf.Migration.Master, "authname": conf.Migration.Authname, "password_file": conf.Migration.PasswordFile} {
			args = append(args, "--set", id+"/migration."+key+"="+value)
		}
	}
	c := harness.Start(t, harness.Options{Frontends: 1, Args: args})
	r.env = append(r.env, "MURDER_ADMIN="+c.Env("C1_ADMIN"))

	r.types("2. Follow")
	r.types("2. Follow")
	if said := r.types("3. Point the backends at the cluster"); !strings.Contains(said, "redirect to :3906") {
		t.Error(said)
	}
	backend := &oldmaster.Backend{Server: "be1.example.org", Master: func() string { return c.Addr("c1", "mupdate") }}
	create := func(name mbox.Name) {
		t.Helper()
		if err := backend.Create(name, "a\tlrs\t"); err != nil {
			t.Fatal(err)
		}
		if e := old.Get(name); e.State != mbox.Active {
			t.Errorf("%s is %+v at the old master", name, e)
		}
	}
	create("user.follow")
	if said := r.types("3. Point the backends at the cluster"); !strings.Contains(said, "phase follow") {
		t.Error(said)
	}
	const fourth = "4. Take over"
	again := r.take(fourth) + r.take(fourth)
	r.shell(again)
	create("user.lead")
	r.types("Roll back")
	create("user.back")
	r.shell(again)

	var dump strings.Builder
	for _, e := range old.Map() {
		fmt.Fprintf(&dump, "%s\t1 %s %s\n", e.Name, e.Location, e.ACL)
	}
	r.file("dump", dump.String())
	if said := r.types("Compare two maps"); !strings.Contains(said, "4 mailboxes here, 4 there") {
		t.Error(said)
	}
	r.types("6. Finalize")
	if err := backend.Create("user.final", ""); err != nil || old.Get("user.final").State != mbox.Absent {
		t.Errorf("%v, the old master has %+v", err, old.Get("user.final"))
	}
	r.finishPage()

	r.openPage("return-to-cyrus.md")
	r.types("Load the map into a new master") // test/cyrus loads the result into a real master
	r.finishPage()
}
