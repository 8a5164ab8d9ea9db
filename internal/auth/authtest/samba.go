package authtest

import (
	"crypto/tls"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/tlsconf"
)

// Domain is the DN of Samba's domain.
const Domain = "DC=ad,DC=example,DC=org"

// Samba is a domain controller that serves only LDAP, on loopback. Its service account is murder@ad.example.org with
// the password Secret.
type Samba struct {
	*Process
	Papers
	Secure  string // ldaps://
	Catalog string // ldaps:// of the global catalog

	t     testing.TB
	admin *ldap.Conn
}

// StartSamba provisions and starts a domain. Samba's LDAP ports are fixed, so the test is skipped unless "make test-ad"
// runs it, in a network namespace of its own.
func StartSamba(t testing.TB) *Samba {
	t.Helper()
	if os.Getenv("MURDER_AD") == "" {
		t.Skip("needs a Samba domain controller: make test-ad")
	}
	const adminPassword = "Test-domain-1"
	dir := t.TempDir()
	s := &Samba{t: t, Papers: NewPapers(t, dir), Secure: "ldaps://127.0.0.1", Catalog: "ldaps://127.0.0.1:3269"}
	empty := filepath.Join(dir, "empty.conf") // instead of the machine's smb.conf
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"domain", "provision", "--configfile=" + empty, "--targetdir=" + dir, "--realm=AD.EXAMPLE.ORG", "--domain=AD",
		"--server-role=dc", "--dns-backend=NONE", "--host-name=dc1", "--adminpass=" + adminPassword}
	for _, option := range []string{
		"interfaces=127.0.0.1", "bind interfaces only=yes", "server services=ldap",
		"vfs objects=dfs_samba4 acl_xattr xattr_tdb", // needs no extended attributes in the file system
		"tls certfile=" + s.Cert, "tls keyfile=" + s.Key, "tls cafile=" + s.CA,
		"pid directory=" + dir, "ncalrpc dir=" + dir + "/ncalrpc", "log file=" + dir + "/log",
	} {
		args = append(args, "--option="+option)
	}
	if out, err := exec.Command("samba-tool", args...).CombinedOutput(); err != nil {
		t.Fatalf("samba-tool: %v: %s", err, out)
	}
	s.Process = Run(t, "tcp", "127.0.0.1:3269", exec.Command("/usr/sbin/samba", "--interactive", "--model=single", "--configfile="+dir+"/etc/smb.conf"))
	cas, err := tlsconf.LoadCAs(s.CA)
	if err == nil {
		s.admin, err = ldap.DialURL(s.Secure, ldap.DialWithTLSConfig(&tls.Config{RootCAs: cas, MinVersion: tls.VersionTLS12}))
	}
	if err == nil {
		t.Cleanup(func() { s.admin.Close() })
		err = s.admin.Bind("Administrator@ad.example.org", adminPassword)
	}
	if err != nil {
		t.Fatalf("%v: %s", err, s.Log())
	}
	s.Set(Domain, "pwdProperties", "0") // no complexity rules
	s.Set(Domain, "minPwdLength", "1")
	s.AddUser("murder", Secret)
	return s
}

// Add adds an entry. Each line is "attribute: value".
func (s *Samba) Add(dn string, lines ...string) {
	s.t.Helper()
	values := map[string][]string{}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, ": ")
		values[name] = append(values[name], value)
	}
	request := ldap.NewAddRequest(dn, nil)
	for name, list := range values {
		request.Attribute(name, list)
	}
	if err := s.admin.Add(request); err != nil {
		s.t.Fatalf("%s: %v", dn, err)
	}
}

// AddUser adds an enabled user and returns the DN.
func (s *Samba) AddUser(name, password string, lines ...string) string {
	s.t.Helper()
	var encoded []byte // MS-ADTS 3.1.1.3.1.5.1: in quotes, as UTF-16
	for _, unit := range utf16.Encode([]rune(`"` + password + `"`)) {
		encoded = binary.LittleEndian.AppendUint16(encoded, unit)
	}
	dn := "CN=" + name + ",CN=Users," + Domain
	s.Add(dn, append(lines, "objectClass: user", "sAMAccountName: "+name, "userPrincipalName: "+name+"@ad.example.org",
		"userAccountControl: 512", "unicodePwd: "+string(encoded))...)
	return dn
}

// Set replaces an attribute of an entry.
func (s *Samba) Set(dn, attribute string, values ...string) {
	s.t.Helper()
	request := ldap.NewModifyRequest(dn, nil)
	request.Replace(attribute, values)
	if err := s.admin.Modify(request); err != nil {
		s.t.Fatalf("%s of %s: %v", attribute, dn, err)
	}
}
