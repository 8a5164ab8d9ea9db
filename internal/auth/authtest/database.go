package authtest

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// Postgres is PostgreSQL's server with a database "mail" and its user "murder", whose password is Secret.
type Postgres struct {
	*Process
	Papers
	Port string

	t       testing.TB
	dir     string
	program string
	owner   *syscall.SysProcAttr
}

// StartPostgres starts a server and runs statements in its database. more is written into its configuration.
func StartPostgres(t testing.TB, more string, statements ...string) *Postgres {
	t.Helper()
	p := &Postgres{t: t, Port: FreePort(t), program: Need(t, "postgresql", "postgres", "/usr/lib/postgresql/*/bin")}
	p.dir, p.owner = home(t, "postgres")
	p.Papers = NewPapers(t, p.dir)
	give(t, p.dir, p.owner)
	bin, data := filepath.Dir(p.program), filepath.Join(p.dir, "data")
	p.run(filepath.Join(bin, "initdb"), "-D", data, "-U", "root", "-A", "trust", "-E", "UTF8", "--locale", "C", "--no-sync")
	conf := "listen_addresses='127.0.0.1'\nport=" + p.Port + "\nunix_socket_directories=''\nfsync=off\nshared_buffers=16MB\nssl=on\nssl_cert_file='" + p.Cert + "'\nssl_key_file='" + p.Key + "'\nlog_statement=all\n" + more + "\n"
	hba := "host all root 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
	for name, text := range map[string]string{"postgresql.auto.conf": conf, "pg_hba.conf": hba} {
		if err := os.WriteFile(filepath.Join(data, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	give(t, data, p.owner)
	p.Restart()
	p.Do("postgres", "CREATE ROLE murder LOGIN PASSWORD '"+Secret+"'", "CREATE DATABASE mail")
	p.Do("mail", append(statements, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO murder")...)
	return p
}

// Restart starts the server, again if it has ended.
func (p *Postgres) Restart() {
	p.t.Helper()
	cmd := exec.Command(p.program, "-D", filepath.Join(p.dir, "data"))
	cmd.SysProcAttr = p.owner
	p.Process = Run(p.t, "tcp", "127.0.0.1:"+p.Port, cmd)
	Await(p.t, "PostgreSQL to accept questions", func() bool { return p.psql("postgres", "SELECT 1").Run() == nil })
}

// Do runs statements as the server's administrator.
func (p *Postgres) Do(database string, statements ...string) {
	p.t.Helper()
	for _, s := range statements {
		if out, err := p.psql(database, s).CombinedOutput(); err != nil {
			p.t.Fatalf("%s: %v: %s", s, err, out)
		}
	}
}

func (p *Postgres) psql(database, statement string) *exec.Cmd {
	return exec.Command(filepath.Join(filepath.Dir(p.program), "psql"), "-X", "-q", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", p.Port, "-U", "root", "-d", database, "-c", statement)
}

func (p *Postgres) run(program string, args ...string) {
	p.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr, cmd.Dir = p.owner, p.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v: %s", program, err, out)
	}
}

// URL is the address for the user murder, without his password.
func (p *Postgres) URL() string { return "postgres://murder@127.0.0.1:" + p.Port + "/mail" }

// MariaDB is a server with a database "mail" and its user "murder", whose password is Secret.
type MariaDB struct {
	*Process
	Port string

	t           testing.TB
	dir, socket string
	program     string
	owner       *syscall.SysProcAttr
}

// StartMariaDB starts a server and runs statements in its database.
func StartMariaDB(t testing.TB, statements ...string) *MariaDB {
	t.Helper()
	m := &MariaDB{t: t, Port: FreePort(t), program: Need(t, "mariadb-server", "mariadbd", "/usr/sbin")}
	m.dir, m.owner = home(t, "mysql")
	m.socket = filepath.Join(m.dir, "s")
	// A server that starts deletes the temporary tables in its tmpdir, so each has its own.
	install := exec.Command(Need(t, "mariadb-server", "mariadb-install-db", "/usr/bin"), "--no-defaults", "--datadir="+m.dir+"/data", "--tmpdir="+m.dir, "--auth-root-authentication-method=normal", "--skip-test-db")
	install.SysProcAttr = m.owner
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("mariadb-install-db: %v: %s", err, out)
	}
	m.Restart()
	m.Do("CREATE DATABASE mail", "CREATE USER murder IDENTIFIED BY '"+Secret+"'", "GRANT SELECT ON mail.* TO murder")
	m.Do(append([]string{"USE mail"}, statements...)...)
	return m
}

// Restart starts the server, again if it has ended.
func (m *MariaDB) Restart() {
	m.t.Helper()
	cmd := exec.Command(m.program, "--no-defaults", "--datadir="+m.dir+"/data", "--tmpdir="+m.dir, "--socket="+m.socket, "--bind-address=127.0.0.1", "--port="+m.Port,
		"--innodb-buffer-pool-size=16M", "--innodb-flush-log-at-trx-commit=2", "--pid-file="+m.dir+"/pid", "--general-log=1", "--general-log-file="+m.dir+"/general")
	cmd.SysProcAttr = m.owner
	m.Process = Run(m.t, "unix", m.socket, cmd)
}

// Do runs statements as the server's administrator, in one session.
func (m *MariaDB) Do(statements ...string) {
	m.t.Helper()
	cmd := exec.Command(Need(m.t, "mariadb-server", "mariadb", "/usr/bin"), "--no-defaults", "--socket="+m.socket, "--user=root")
	cmd.Stdin = strings.NewReader(strings.Join(statements, ";\n") + ";\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("%s: %v: %s", statements, err, out)
	}
}

// URL is the address for the user murder, without his password.
func (m *MariaDB) URL() string { return "mysql://murder@127.0.0.1:" + m.Port + "/mail" }

// home makes a directory for a server that refuses to run as root, and returns who it shall run as.
func home(t testing.TB, name string) (string, *syscall.SysProcAttr) {
	t.Helper()
	dir, err := os.MkdirTemp("", "signon") // a test's own directory is closed to others
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Geteuid() != 0 {
		return dir, &syscall.SysProcAttr{}
	}
	u, err := user.Lookup(name)
	if err != nil {
		t.Fatal(err)
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	attr := &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	give(t, dir, attr)
	return dir, attr
}

// give makes a directory and the files in it those of the server.
func give(t testing.TB, dir string, attr *syscall.SysProcAttr) {
	t.Helper()
	if attr.Credential == nil {
		return
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	for _, f := range append(files, dir) {
		if err == nil {
			err = os.Chown(f, int(attr.Credential.Uid), int(attr.Credential.Gid))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Pool starts a PgBouncer before the server that gives each transaction any of its connections, and returns its address
// for the user murder.
func (p *Postgres) Pool() string {
	p.t.Helper()
	dir, owner := home(p.t, "postgres")
	port := FreePort(p.t)
	for name, text := range map[string]string{
		"users": `"murder" "` + Secret + `"` + "\n",
		"ini": "[databases]\nmail = host=127.0.0.1 port=" + p.Port + "\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = " + port +
			"\nunix_socket_dir =\nauth_type = scram-sha-256\nauth_file = " + dir + "/users\npool_mode = transaction\nserver_round_robin = 1\nserver_login_retry = 1\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			p.t.Fatal(err)
		}
	}
	give(p.t, dir, owner)
	cmd := exec.Command(Need(p.t, "pgbouncer", "pgbouncer", "/usr/sbin"), filepath.Join(dir, "ini"))
	cmd.SysProcAttr = owner
	Run(p.t, "tcp", "127.0.0.1:"+port, cmd)
	return "postgres://murder@127.0.0.1:" + port + "/mail"
}
