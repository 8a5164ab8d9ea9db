package daemon

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth/authtest"
	"murder/internal/config"
	"murder/internal/tlsconf"
	"murder/internal/tlsconf/certtest"
)

// A directory's certificate is listed once a reload has named its CA.
func TestLDAPCAIsReloaded(t *testing.T) {
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice"))
	wrong := certtest.Write(t, t.TempDir()+"/ca", certtest.Issue(t, nil, "wrong", 90))
	for _, url := range []string{slapd.Secure, slapd.URL} {
		d := &daemon{cfg: config.Default(config.Frontend), log: slog.New(slog.DiscardHandler), reg: prometheus.NewRegistry()}
		c := config.LDAP{URLs: []string{url}, CAFile: wrong, Base: authtest.People, Filter: "(uid=%u)", Timeout: config.Duration{Duration: time.Minute}}
		if _, err := d.openLDAP("ldap.campus", c); err != nil {
			t.Fatal(err)
		}
		for day, ca := range []string{wrong, slapd.CA} {
			c.CAFile = ca
			d.cfg.Users.LDAP = map[string]config.LDAP{"campus": c}
			err := d.reloadCertificates(d.cfg)
			d.certs.Recheck(time.Now().AddDate(0, 0, day))
			if list := d.certs.List(); err != nil || slices.ContainsFunc(list, func(e tlsconf.Entry) bool { return e.Peer }) != (ca == slapd.CA) {
				t.Errorf("%s with %s: %v, %v", url, ca, list, err)
			}
		}
	}
}
