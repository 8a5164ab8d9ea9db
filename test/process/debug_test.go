package process

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"

	api "murder/cluster/admin"
	"murder/internal/auth"
	"murder/internal/tlsconf/certtest"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

// planted is in every secret that the test can choose.
const planted = "pl4nt3d-s3cr3t"

// debugArchive runs murderctl debug, and returns the files with the profiles uncompressed.
func (s registrySite) debugArchive(node string, flags ...string) map[string][]byte {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "debug.tar.gz")
	s.t.Log(operated(s).run(node, 0, append([]string{"debug", file, "--cpu-seconds", "1"}, flags...)...))
	data, err := os.ReadFile(file)
	s.must(err)
	gunzip := func(r io.Reader) io.Reader {
		plain, err := gzip.NewReader(r)
		s.must(err)
		return plain
	}

	files := map[string][]byte{}
	for archive := tar.NewReader(gunzip(bytes.NewReader(data))); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		s.must(err)

		name, content := strings.TrimPrefix(header.Name, "murder-debug/"), io.Reader(archive)
		if strings.HasSuffix(name, ".pprof") {
			content = gunzip(archive)
		}
		files[name], err = io.ReadAll(content)
		s.must(err)
		if strings.HasSuffix(name, ".json") && !json.Valid(files[name]) {
			s.t.Errorf("%s is not valid JSON", name)
		}
	}
}

func (s registrySite) wantInArchive(files map[string][]byte, name, text string) {
	s.t.Helper()
	if !bytes.Contains(files[name], []byte(text)) {
		s.t.Errorf("%s lacks %q: %.2000q\n%s", name, text, files[name], files["missing.txt"])
	}
}

func (s registrySite) wantNodesInArchive(files map[string][]byte, nodes ...string) {
	s.t.Helper()
	for _, node := range nodes {
		s.wantInArchive(files, "status.json", node)
		s.wantInArchive(files, "events.json", node)
		for name, text := range map[string]string{"stacks.txt": "daemon.Serve", "settings.toml": `id = "` + node, "metrics.txt": "murder_",
			"heap.pprof": "inuse_space", "cpu.pprof": "nanoseconds"} {
			s.wantInArchive(files, "nodes/"+node+"/"+name, text)
		}
	}
}

func TestDebugArchiveHasNoSecrets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, apps := filepath.Join(dir, "secret"), filepath.Join(dir, "apps")
	if err := os.WriteFile(file, []byte(planted+"-in-a-file"), 0o600); err != nil {
		t.Fatal(err)
	}
	clientKey := certtest.Write(t, filepath.Join(dir, "client.pem"), certtest.Issue(t, nil, "client", 90))
	keytabFile, serviceKey := writeKeytab(t)
	args := append(setFlags(
		"f1/users.kerberos.keytab="+keytabFile, "f1/users.kerberos.realm=EXAMPLE.ORG",
		"mupdate.identities.be1.password="+planted, "mupdate.identities.be1.second_password_file="+file,
		"c1/move.authname=cyrus", "c1/move.password="+planted,
		`c1/failover.fence_exec=["/bin/sh", "-c", "echo `+planted+`; exit 1"]`,
		"f1/backends.default.cert_file="+clientKey, "f1/backends.default.key_file="+clientKey, "f1/users.app_passwords="+apps,
		"f1/users.ldap.a.urls=ldap://x:"+planted+"@127.0.0.1:1", "f1/users.ldap.a.base=dc=a", "f1/users.ldap.a.filter=(uid=%u)",
		"f1/users.ldap.a.bind_dn=cn=a", "f1/users.ldap.a.bind_password_file="+file,
		"f1/users.sql.a.urls=postgres://mail@127.0.0.1:1/mail?password="+planted, "f1/users.sql.a.password_file="+file,
		"f1/users.sql.a.query=SELECT decrypt(p, '"+planted+"') AS password FROM u WHERE n = '%u'",
		"f1/users.oidc.a.issuer=http://127.0.0.1:1", "f1/users.oidc.a.url=http://127.0.0.1:1/?a=b&key="+planted, "f1/users.oidc.a.audience=mail",
		"f1/users.oidc.a.check=introspection", "f1/users.oidc.a.client_id=mail", "f1/users.oidc.a.client_secret_file="+file,
	), "--user", "jane:"+planted, "--admin", "cyrus:"+planted, "--proxy", "murder:"+planted)
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Args: args}), t}
	s.must(os.WriteFile(file+"2", []byte(planted+"-for-frontends"), 0o600))
	s.restartWith("c1", "cluster.bootstrap_expect=1", "cluster.bootstrap_peers="+s.Addr("c1", "cluster"), "cluster.bootstrap_secret_file="+file,
		"cluster.bootstrap_frontend_secret_file="+file+"2", "migration.master=127.0.0.1:1", "migration.authname=cyrus", "migration.password="+planted)

	secrets := append(s.generatedSecrets(apps), planted, serviceKey)
	secrets = append(secrets, s.storedKeys(clientKey, apps, s.Dir+"/key.pem", s.Dir+"/*/data/*key*", s.Dir+"/*/data/node.pem")...)
	s.usePlantedSecrets()

	files := s.debugArchive("c1")
	s.wantNodesInArchive(files, "c1", "f1")
	s.wantInArchive(files, "nodes/f1/settings.toml", keytabFile)
	s.wantInArchive(files, "findings.json", "the last reload failed")
	s.wantInArchive(files, "events-admin.json", "fence_exec failed")
	for name, data := range files {
		for _, secret := range secrets {
			for _, form := range []string{secret, hex.EncodeToString([]byte(secret)), base64.RawStdEncoding.EncodeToString([]byte(secret))} {
				if at := bytes.Index(data, []byte(form)); at >= 0 {
					t.Errorf("%s: %s has a secret: %q", safety.Violation, name, data[max(0, at-200):at+len(form)])
				}
			}
		}
	}
}

func writeKeytab(t *testing.T) (file, key string) {
	t.Helper()
	keys := keytab.New()
	if err := keys.AddEntry("imap/mail.example.org", "EXAMPLE.ORG", planted, time.Now(), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}

	file = filepath.Join(t.TempDir(), "keytab")
	data, err := keys.Marshal()
	if err := errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
		t.Fatal(err)
	}
	return file, string(keys.Entries[0].Key.KeyValue)
}

// generatedSecrets creates a backend's password, a join token, a console link and an app password.
func (s registrySite) generatedSecrets(apps string) []string {
	var backend api.BackendCredentials
	s.must(s.MurderctlJSON(s.t.Context(), "c1", &backend, "backend", "add", "be9", "--host", "127.0.0.1", "--imap", "1"))
	token := strings.TrimSpace(s.ctl("cluster", "token", "create", "--role", "frontend"))
	s.Murderctl(s.t.Context(), "c1", "cluster", "token", "revoke", token) // by mistake: it takes the token's ID
	link := regexp.MustCompile(`[\w-]{24,}`).FindString(s.ctl("console"))

	password, line := auth.NewAppPassword("jane", "phone", "")
	s.must(os.WriteFile(apps, []byte(line.String()), 0o600))
	return []string{backend.Password, token, token[len("murder-join-"):][:40], link, password}
}

// storedKeys returns the lines of base64 in some files.
func (s registrySite) storedKeys(patterns ...string) (keys []string) {
	for _, pattern := range patterns {
		names, _ := filepath.Glob(pattern)
		if len(names) == 0 {
			s.t.Fatalf("there is no %s", pattern)
		}
		for _, name := range names {
			data, err := os.ReadFile(name)
			s.must(err)
			keys = append(keys, regexp.MustCompile(`[A-Za-z0-9+/]{40,}`).FindAllString(string(data), -1)...)
		}
	}
	return keys
}

// usePlantedSecrets leaves a session open, and causes the errors that could quote a secret.
func (s registrySite) usePlantedSecrets() {
	c, err := imapline.Dial(s.Addr("f1", "imap"))
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	c.Do("LOGIN nobody %s", planted)
	c.Do("AUTHENTICATE XOAUTH2 %s", base64.StdEncoding.EncodeToString([]byte("user=jane\x01auth=Bearer "+planted+"\x01\x01")))
	_, err = c.OK("LOGIN jane %s", planted)
	s.must(err)

	s.Murderctl(s.t.Context(), "c1", "backend", "test-fence", "be9", "--yes")
	s.reload("f1", "\n"+planted+" = 1\n")
	reloadSite{registrySite: s}.awaitDoctor("the last reload failed", true)
}

func TestDebugWithoutQuorum(t *testing.T) {
	t.Parallel()
	s := registrySite{harness.Start(t, harness.Options{Args: []string{"--demo-backends", "0"}}), t}

	files := s.debugArchive("f1")
	s.wantNodesInArchive(files, "f1")
	s.wantInArchive(files, "missing.txt", "nodes/c1: only a coordinator")
	client, err := api.NewClient(s.Env("F1_ADMIN"), nil)
	s.must(err)
	defer client.Close()
	_, err = api.GetDebugFile.At("c1").At("settings.toml").Do(t.Context(), client)
	if err == nil || !strings.Contains(err.Error(), "only coordinators") {
		t.Errorf("%s: a frontend asked for a coordinator's settings: %v", safety.Violation, err)
	}

	s.must(s.Kill("c2"))
	s.must(s.Pause("c3"))
	defer s.Kill("c3")
	files = s.debugArchive("c1", "--timeout", "10s")
	s.wantNodesInArchive(files, "c1", "f1")
	s.wantInArchive(files, "findings.json", "1 of 3 voters respond")
	s.wantInArchive(files, "missing.txt", "nodes/c2")
	s.wantInArchive(files, "missing.txt", "nodes/c3")
}
