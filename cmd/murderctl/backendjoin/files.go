package backendjoin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"slices"
	"strings"

	"murder/cluster/backends/enroll"
	"murder/internal/config"
	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
	"murder/internal/fileplan"
	"murder/internal/tlsconf"
)

const certificateYears = 10

func (j *Join) planFiles(ctx context.Context) error {
	j.want = j.Site.Cyrus
	j.want.Outgoing.SMTPHost = cmp.Or(j.o.SMTPHost, j.inheritedSMTPHost())
	j.want.Paths = j.paths(ctx)

	// Without a token, the passwords stay as they are: they may have been changed since the join.
	j.want.MUPDATE.Password = j.conf.Option("mupdate_password")
	if j.cluster != nil {
		j.want.MUPDATE.Password = j.state.Password
	}
	// A host that has lost its list of mailboxes has also lost the administrator's entry in the deny list.
	j.host.HasAccounts = j.cluster == nil || inService(j.Site, j.conf.Option("mupdate_authname")) && !j.wiped()
	if !j.host.HasAccounts {
		const unknown = "not-known-yet" // the diff masks it
		j.want.Proxy.Password, j.want.Admin.Password = unknown, unknown
	}
	j.sasldb = j.findSASLDB(ctx)
	if j.sasldb.isNew {
		j.host.NewSASLDB = j.sasldb.path
	}

	j.ownFiles = []fileplan.File{{Path: cyrusconf.PushPath, Content: []byte(j.want.PushScript()), Mode: 0o755}}
	if err := j.planAgent(); err != nil {
		return err
	}
	if err := j.planCertificate(); err != nil {
		return err
	}
	if err := j.planCyrus(); err != nil {
		return err
	}
	return j.planReload(ctx)
}

// inService reports whether the frontends already use this installation. It then keeps its accounts even with a token, because
// nothing shows whether the coordinators' copy of the frontends' password is outdated.
func inService(site enroll.Site, mupdateLogin string) bool {
	return mupdateLogin != "" && !site.Pending && !site.Fenced && site.Mailboxes > 0
}

func (j *Join) planCyrus() (err error) {
	j.merged, err = j.conf.Merge(j.want, j.host)
	if err != nil {
		return err
	}
	if err := j.checkTargets(); err != nil {
		return err
	}
	j.cyrusPlan, err = fileplan.New(cyrusJournal, slices.Concat(j.ownFiles, j.merged.Files))
	return err
}

// planAgent keeps an existing murderd.toml, and points Cyrus at its ports.
func (j *Join) planAgent() error {
	cfg, err := j.agentConfig()
	if err != nil {
		return err
	}
	if cfg.Node.Role != config.Agent {
		return fmt.Errorf("this host runs a %s (%s), and a backend needs an agent: run the command on the Cyrus server, or see docs/reference/backend-manual-setup.md",
			cfg.Node.Role, config.DefaultFile)
	}

	host, port, ok := localAddress(cfg.MUPDATE.Listen)
	if !ok {
		return fmt.Errorf("the agent serves no MUPDATE on loopback: add %q to mupdate.listen in %s, and restart murderd", cyrusconf.AgentMUPDATE, config.DefaultFile)
	}
	j.want.MUPDATEServer = net.JoinHostPort(host, port)
	if r := j.want.Replication; r != nil {
		r.Host, r.Port, ok = localAddress(cfg.Replication.Listen)
	}
	if !ok {
		return fmt.Errorf("the agent forwards no replication: add %q to replication.listen in %s, and restart murderd", agentSync, config.DefaultFile)
	}

	j.agentPlan, err = fileplan.New(agentJournal, j.agentFiles)
	return err
}

const agentSync = cyrusconf.AgentSyncHost + ":" + cyrusconf.AgentSyncPort

func (j *Join) agentConfig() (*config.Config, error) {
	if exists(config.DefaultFile) {
		return config.Load(config.DefaultFile)
	}

	text, err := newAgentFile(j.Site)
	if err != nil {
		return nil, err
	}
	j.agentFiles = []fileplan.File{{Path: config.DefaultFile, Content: text, Mode: 0o640, Group: "murder"}}
	return config.Parse(text, config.DefaultFile)
}

func newAgentFile(site enroll.Site) ([]byte, error) {
	cfg := config.Default(config.Agent)
	_, port, _ := net.SplitHostPort(cfg.Cluster.Listen)
	cfg.Cluster.Advertise, cfg.Replication.Listen = net.JoinHostPort(site.Host, port), []string{agentSync}
	for key, value := range site.Agent {
		if err := cfg.Set(key, value); err != nil {
			return nil, fmt.Errorf("the coordinators' setting does not suit this version of murder: %w", err)
		}
	}

	var text bytes.Buffer
	err := cfg.Dump(&text, true, false)
	return text.Bytes(), err
}

// localAddress returns a listener that is reachable over IPv4 loopback. Cyrus takes no IPv6 address (backend.c, backend_connect).
func localAddress(listeners []string) (host, port string, ok bool) {
	for _, address := range listeners {
		host, port, err := net.SplitHostPort(address)
		switch ip := net.ParseIP(host); {
		case err != nil:
		case host == "" || ip.IsUnspecified():
			return "127.0.0.1", port, true
		case host == "localhost" || ip.IsLoopback() && ip.To4() != nil:
			return host, port, true
		}
	}
	return "", "", false
}

// planCertificate finds the server's certificate for the registry, or generates one.
func (j *Join) planCertificate() (err error) {
	own, ownKey := j.conf.Option("tls_server_cert"), j.conf.Option("tls_server_key")
	incomplete := (own == "") != (ownKey == "") || strings.EqualFold(own, "disabled") // Merge reports it
	if j.cluster == nil || j.want.TLS.Mode == cyrusconf.TLSNone || incomplete {
		return nil
	}

	var pair tls.Certificate
	if own != "" || exists(cyrusconf.CertPath) {
		// Each option can name two files, for RSA and ECDSA (tls.c, set_cert_stuff).
		cert, _, _ := strings.Cut(cmp.Or(own, cyrusconf.CertPath), ",")
		key, _, _ := strings.Cut(cmp.Or(ownKey, cyrusconf.KeyPath), ",")
		pair, err = tls.LoadX509KeyPair(strings.TrimSpace(cert), strings.TrimSpace(key))
	} else {
		pair, err = j.generateCertificate()
	}
	if errors.Is(err, fs.ErrNotExist) && own != "" && !j.running { // RHEL's cyrus-imapd-init.service
		return fmt.Errorf("the certificate in %s is missing: %w. If Cyrus's package creates it, as on RHEL, start Cyrus once: systemctl start %s\n"+
			"Otherwise correct tls_server_cert and tls_server_key, or remove both to get a new certificate", j.o.ImapdConf, err, j.o.Unit)
	}
	if err != nil {
		return fmt.Errorf("tls_server_cert and tls_server_key in %s: %w; correct them, or remove both to get a new certificate", j.o.ImapdConf, err)
	}
	j.certificate = pair.Certificate[0]
	return nil
}

func (j *Join) generateCertificate() (tls.Certificate, error) {
	cert, key, err := tlsconf.SelfSignedFor(certificateYears, j.Site.Host)
	if err != nil {
		return tls.Certificate{}, err
	}
	j.ownFiles = append(j.ownFiles, // the key first, so that an interruption leaves no certificate without one
		fileplan.File{Path: cyrusconf.KeyPath, Content: key, Mode: 0o640, Group: j.host.Group, Secret: true},
		fileplan.File{Path: cyrusconf.CertPath, Content: cert, Mode: 0o644, Secret: true})
	return tls.X509KeyPair(cert, key)
}

func cyrusGroup(conf *merge.Server) (string, error) {
	if group := conf.Option("cyrus_group"); group != "" {
		return group, nil
	}
	account, err := user.Lookup(cmp.Or(conf.Option("cyrus_user"), "cyrus"))
	if err != nil {
		return "", fmt.Errorf("%w: set cyrus_group in imapd.conf", err)
	}
	group, err := user.LookupGroupId(account.Gid)
	if err != nil {
		return "", fmt.Errorf("%w: set cyrus_group in imapd.conf", err)
	}
	return group.Name, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func (j *Join) notes() []string {
	notes := slices.Clone(j.merged.Notes)
	if j.want.Outgoing.SMTPHost == "" && j.conf.Option("smtp_backend") != "host" {
		switch sendmail := j.conf.Option("sendmail"); {
		case j.Site.PartnerSMTPHost != "" && !canInherit(j.Site.PartnerSMTPHost):
			notes = append(notes, "The other server's smtp_host is on localhost or needs a login, so this server does not get it. For Sieve's "+
				"redirect and vacation, add --smtp-host with an MTA that relays for this host, and copy any smtp_auth_ options to imapd.conf.")
		case !exists(sendmail):
			notes = append(notes, "There is no "+sendmail+", so Sieve's redirect and vacation will fail. Add --smtp-host, or install an MTA.")
		case j.cluster != nil:
			notes = append(notes, "Sieve's redirect and vacation will use "+sendmail+". Unless this host's MTA runs and relays mail, add --smtp-host.")
		}
	}
	if j.cluster == nil {
		return notes
	}

	if own := j.conf.Option("tls_server_cert"); own != "" && own != cyrusconf.CertPath {
		notes = append(notes, "The cluster will trust "+own+" as it is now, and refuse a renewed one, even from a "+
			"trusted CA. If it is renewed automatically, act now: see docs/guides/certificates.md#renew-a-backends-certificate.")
	}
	if j.host.HasMail && j.Site.Mailboxes == 0 && j.Site.Primary == "" {
		notes = append(notes, "Frontends check users' passwords themselves, so this server's users need accounts there: see docs/guides/authentication.md. "+
			"They have users.admins, users.proxies, lmtp.admins and users.allow_plaintext instead of admins, proxyservers, lmtp_admins and allowplaintext.")
	}
	return notes
}
