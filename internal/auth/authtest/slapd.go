package authtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"
)

// The directory below dc=example,dc=org. Its service account is cn=murder with the password Secret.
const (
	Base    = "dc=example,dc=org"
	People  = "ou=people," + Base
	Groups  = "ou=groups," + Base
	Service = "cn=murder," + Base
	Secret  = "service secret"

	root = "cn=root," + Base
)

// Slapd is OpenLDAP's server with memberOf and password policies. An extensibleObject may have the account state
// attributes of 389 Directory Server and FreeIPA, which this server does not enforce.
type Slapd struct {
	*Process
	Papers
	URL    string // ldap://, which offers STARTTLS
	Secure string // ldaps://
	// Strange is the same server under an address that its certificate does not name.
	Strange string

	t     testing.TB
	dir   string
	port  [2]string
	debug string // what it logs
}

// StartSlapd starts a directory that holds the entries, each an LDIF record without its base: "dn: uid=alice".
// more is written into its configuration.
func StartSlapd(t testing.TB, more string, entries ...string) *Slapd {
	t.Helper()
	return startSlapd(t, "stats", more, entries...)
}

// StartQuietSlapd is StartSlapd for benchmarks. It logs nothing, as Debian's package sets it up: to write a login down costs
// a directory about as much as to answer it.
func StartQuietSlapd(t testing.TB, entries ...string) *Slapd {
	t.Helper()
	return startSlapd(t, "0", "", entries...)
}

func startSlapd(t testing.TB, debug, more string, entries ...string) *Slapd {
	t.Helper()
	program := Need(t, "slapd", "slapd", "/usr/sbin")
	s := &Slapd{t: t, dir: t.TempDir(), port: [2]string{FreePort(t), FreePort(t)}, debug: debug}
	s.Papers = NewPapers(t, s.dir)
	s.URL, s.Secure, s.Strange = "ldap://127.0.0.1:"+s.port[0], "ldaps://127.0.0.1:"+s.port[1], "ldaps://127.0.0.2:"+s.port[1]
	if err := os.Mkdir(filepath.Join(s.dir, "db"), 0o700); err != nil {
		t.Fatal(err)
	}
	conf := fmt.Sprintf(`include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
include /etc/ldap/schema/misc.schema
attributetype ( 1.3.6.1.4.1.4203.666.1.900 NAME 'mailService' EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.4203.666.1.901 NAME 'mailAlternateAddress' EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
objectclass ( 1.3.6.1.4.1.4203.666.3.900 NAME 'mailUser' SUP top AUXILIARY MAY ( mailService $ mailAlternateAddress $ mailHost ) )
attributetype ( 2.16.840.1.113730.3.1.610 NAME 'nsAccountLock' EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 2.16.840.1.113719.1.301.4.6.1 NAME 'krbPrincipalExpiration' SYNTAX 1.3.6.1.4.1.1466.115.121.1.24 )
attributetype ( 2.16.840.1.113719.1.301.4.37.1 NAME 'krbPasswordExpiration' SYNTAX 1.3.6.1.4.1.1466.115.121.1.24 )
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
moduleload ppolicy
TLSCertificateFile %[1]s/cert.pem
TLSCertificateKeyFile %[1]s/key.pem
TLSCACertificateFile %[1]s/ca.pem
loglevel none
%[2]s
database mdb
suffix "%[3]s"
rootdn "%[4]s"
rootpw "%[5]s"
directory %[1]s/db
maxsize 104857600
dbnosync
index uid,mail,mailAlternateAddress,member,memberUid,objectClass eq
access to attrs=userPassword by anonymous auth by * none
access to * by dn.exact="%[6]s" read by * auth
overlay memberof
overlay ppolicy
ppolicy_default "cn=policy,%[3]s"
`, s.dir, more, Base, root, Secret, Service)
	if err := os.WriteFile(filepath.Join(s.dir, "slapd.conf"), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Process = s.start(program)
	s.Add(`dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
dc: example
o: example`,
		"dn: ou=people\nobjectClass: organizationalUnit",
		"dn: ou=groups\nobjectClass: organizationalUnit",
		"dn: cn=policy\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\npwdLockout: TRUE\npwdMaxFailure: 5",
		"dn: cn=services\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\npwdLockout: FALSE",
		"dn: cn=murder\nobjectClass: organizationalRole\nobjectClass: simpleSecurityObject\nuserPassword: "+Secret+"\npwdPolicySubentry: cn=services,"+Base)
	s.Add(entries...)
	return s
}

func (s *Slapd) start(program string) *Process {
	s.t.Helper()
	return Run(s.t, "tcp", "127.0.0.1:"+s.port[0], exec.Command(program, "-d", s.debug, "-f", filepath.Join(s.dir, "slapd.conf"), "-h", s.URL+" "+s.Secure+" "+s.Strange))
}

// Restart starts a server again that has ended.
func (s *Slapd) Restart() {
	s.t.Helper()
	s.Process = s.start(Need(s.t, "slapd", "slapd", "/usr/sbin"))
}

// As runs f with a connection of the directory's administrator.
func (s *Slapd) As(f func(*ldap.Conn) error) {
	s.t.Helper()
	conn, err := ldap.DialURL(s.URL)
	if err == nil {
		defer conn.Close()
		err = conn.Bind(root, Secret)
	}
	if err == nil {
		err = f(conn)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// Add adds entries.
func (s *Slapd) Add(entries ...string) {
	s.t.Helper()
	s.As(func(conn *ldap.Conn) error {
		for _, entry := range entries {
			lines := strings.Split(strings.TrimSpace(entry), "\n")
			req := ldap.NewAddRequest(s.dn(strings.TrimPrefix(lines[0], "dn: ")), nil)
			values := map[string][]string{}
			for _, line := range lines[1:] {
				name, value, _ := strings.Cut(line, ": ")
				values[name] = append(values[name], value)
			}
			for name, list := range values {
				req.Attribute(name, list)
			}
			if err := conn.Add(req); err != nil {
				return fmt.Errorf("%s: %w", lines[0], err)
			}
		}
		return nil
	})
}

// Set replaces an attribute of an entry; no values remove it.
func (s *Slapd) Set(dn, attribute string, values ...string) {
	s.t.Helper()
	s.As(func(conn *ldap.Conn) error {
		req := ldap.NewModifyRequest(s.dn(dn), nil)
		req.Replace(attribute, values)
		return conn.Modify(req)
	})
}

func (s *Slapd) dn(dn string) string {
	if strings.HasSuffix(dn, Base) {
		return dn
	}
	return dn + "," + Base
}

// Person is an entry of a user whose password is his uid and "-pw"; more are further lines.
func Person(uid string, more ...string) string {
	return fmt.Sprintf("dn: uid=%[1]s,ou=people\nobjectClass: inetOrgPerson\nobjectClass: mailUser\ncn: %[1]s\nsn: %[1]s\nuid: %[1]s\nmail: %[1]s@example.org\nuserPassword: %[1]s-pw\n", uid) +
		strings.Join(more, "\n")
}
