package house

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// Go's standard check always compares the name. Only tlsconf.Peer may replace it, so that no client can trust the
// system's CAs without one. The cluster's own connections trust no CA but the cluster's.
func TestOneCertificateCheck(t *testing.T) {
	exempt := []string{"internal/tlsconf/client.go", "cluster/peer/identity", "cluster/members/bootstrap", "test"}
	ownCheck := regexp.MustCompile(`InsecureSkipVerify|x509\.VerifyOptions|SystemCertPool`)
	unverified := []string{"internal/backend/tls.go", "internal/backend/knock.go", "cmd/murderctl/backendjoin"}

	root := os.DirFS("../..")
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		forTests := strings.HasSuffix(name, "_test.go") || strings.HasSuffix(path.Dir(name), "test")
		if err != nil || !strings.HasSuffix(name, ".go") || forTests || anyUnder(name, exempt) {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if found := ownCheck.Find(text); found != nil {
			t.Errorf("%s uses %s: use tlsconf.Peer", name, found)
		}
		if strings.Contains(string(text), "tlsconf.Unverified") && !anyUnder(name, unverified) {
			t.Errorf("%s uses tlsconf.Unverified: list it here if the connection carries no secret", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
