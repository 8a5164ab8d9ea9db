//go:build cyrus

package cyrus

import (
	"fmt"
	"strings"
	"testing"

	operator "murder/cluster/admin"
	"murder/internal/tlsconf/certtest"
	"murder/test/kit/loopback"
)

// One service has a certificate of its own, which is about to expire and is then renewed.
func TestBackendCertificateExpires(t *testing.T) {
	t.Parallel()
	Require(t)
	net, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Release() })
	files, root := Issue(t, "unused", "unused"), certtest.Issue(t, nil, "root", 900)
	usual := certtest.Write(t, files.File("usual"), certtest.Issue(t, root, "usual", 90))
	lmtp := certtest.Write(t, files.File("lmtp"), certtest.Issue(t, root, "delivery", 2))
	o := Options{Net: net, Backends: 1, Conf: map[string][]string{"": {"tls_server_cert: " + usual, "tls_server_key: " + usual,
		"lmtp_tls_server_cert: " + lmtp, "lmtp_tls_server_key: " + lmtp}}}
	defaults(&o)
	s := &site{murder: &murder{}, t: t}
	s.startCluster(t, &o, []string{"--set", "backends.default.tls=starttls", "--set", "backends.default.verify=ca",
		"--set", `backends.servers."be1.rig.test".tls_name=127.0.0.1`, // the one name that both certificates have
		"--set", "backends.default.ca_file=" + certtest.Write(t, files.File("root"), root)})
	s.Rig, err = New(o)
	s.must(err)
	t.Cleanup(func() { s.Close() })
	s.must(s.Node("be1").Start())

	want := func(warned bool) {
		t.Helper()
		for _, command := range []string{"doctor", "backend status --ping", "backend check"} {
			eventually(t, func() error {
				out, err := s.cluster.Murderctl(t.Context(), "c1", strings.Fields(command)...)
				text := strings.Join(strings.Fields(string(out)), " ")
				return unless(strings.Contains(text, `"delivery" expires in 2 days`) == warned, fmt.Sprintf("%s: %s %v", command, out, err))
			})
		}
	}
	want(true)
	eventually(t, func() error {
		var services []operator.BackendStatus
		s.must(s.ctl(&services, "backend", "status", "--ping"))
		for _, svc := range services {
			if svc.State != operator.BackendAbsent && (svc.State != operator.BackendUp || svc.CertExpires.IsZero()) {
				return fmt.Errorf("%+v", svc)
			}
		}
		return nil
	})
	certtest.Write(t, lmtp, certtest.Issue(t, root, "delivery", 90))
	s.must(s.Node("be1").Restart())
	want(false)
}
