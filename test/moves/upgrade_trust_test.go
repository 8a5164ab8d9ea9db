//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/wait"
)

// Release 0.5.0 logs in at every server in the map, and accepts a public certificate for any name. Its successors do
// not, and yet no site may lose mail or service by the upgrade.

func TestUpgradeWithRegisteredBackends(t *testing.T) {
	t.Parallel()
	s := startTrustSite(t, trustSetup{known: inRegistry, certificateFor: "mail.example.test"})
	s.upgradeUnderLoad(t)
}

func TestUpgradeWithUnregisteredBackends(t *testing.T) {
	t.Parallel()
	s := startTrustSite(t, trustSetup{known: inMapOnly, certificateFor: "mail.example.test"})
	s.upgradeUnderLoad(t)

	findings, _ := s.command(t, "doctor").CombinedOutput() // its exit code depends on all findings
	wantText(t, string(findings), "was never registered")
	for _, n := range s.backends {
		wantText(t, string(findings), "murderctl backend add "+n.Server)
	}
}

func TestUpgradeWithPublicCertificates(t *testing.T) {
	t.Parallel()
	s := startTrustSite(t, trustSetup{known: inFiles, public: true, certificateFor: "*.rig.test"})
	s.upgradeUnderLoad(t)
}

func TestUpgradeWithPublicCertificatesForAnotherName(t *testing.T) {
	t.Parallel()
	startTrustSite(t, trustSetup{known: inRegistry, public: true, certificateFor: "mail.example.test"}).upgradeWithAnotherName(t)
}

// Release 0.6.0 still accepts any name from a private CA.
func TestUpgradeWithPrivateCertificatesForAnotherName(t *testing.T) {
	t.Parallel()
	startTrustSite(t, trustSetup{known: inRegistry, private: true, certificateFor: "mail.example.test"}).upgradeWithAnotherName(t)
}

// While every node still runs 0.6.0, the new programs name what the changed defaults affect.
func TestUpgradeNamesChangedDefaults(t *testing.T) {
	t.Parallel()
	s := startTrustSite(t, trustSetup{known: inRegistry, private: true, certificateFor: "*.rig.test"})
	admin := must[*imapline.Conn](t)(s.backends[0].IMAP("cyrus"))
	defer admin.Close()
	for _, command := range []string{"CREATE notices", "CREATE secret", "DELETEACL secret anyone"} {
		must[imapline.Reply](t)(admin.OK("%s", command))
	}
	s.AwaitEqual(t)
	plan := must[[]byte](t)(s.command(t, "cluster", "upgrade", "--plan").CombinedOutput())
	wantText(t, string(plan), "mailbox unshare NAME anyone\" on an upgraded coordinator: notices\n")

	must[string](t)(s.checkConfig(t, "f2"))
	must[string](t)(s.transport("jane@partner.example"))
	wait.Until(t, pairPatience, "the other frontend to ask for the domains", func() bool {
		out, err := s.checkConfig(t, "f2")
		return err != nil && strings.Contains(out, "socketmap.domains: an MTA")
	})
}

// Before any restart, the check on each node names the backends, and the lines that it prints keep them in service.
func (s *trustSite) upgradeWithAnotherName(t *testing.T) {
	for _, id := range s.Nodes() {
		out, err := s.checkConfig(t, id)
		if err == nil {
			t.Fatalf("the check on %s has passed:\n%s", id, out)
		}
		for _, n := range s.backends {
			wantText(t, out, "backend "+n.Server+": would be refused")
		}

		fix := strings.Join(indentedLine.FindAllString(out, -1), "")
		old := must[[]byte](t)(os.ReadFile(s.configOf(id)))
		noError(t, os.WriteFile(s.configOf(id), append(old, fix...), 0o600))
	}

	// The release must work with those lines too, in case of a reboot or a downgrade.
	noError(t, s.Stop("f1"))
	noError(t, s.Start("f1"))
	s.awaitMail(t)

	s.upgradeUnderLoad(t)
}

// indentedLine matches what a message gives the operator to copy.
var indentedLine = regexp.MustCompile(`(?m)^    .*\n`)

// backendSource is how the nodes know of the backends.
type backendSource int

const (
	inRegistry backendSource = iota // with their certificates, unless their issuer is trusted
	inFiles
	inMapOnly
)

type trustSetup struct {
	known          backendSource
	public         bool // the issuer is one of the system's CAs
	private        bool // it is in ca_file, and the site runs 0.6.0
	certificateFor string
}

// trustSite runs 0.5.0 in front of two backends with STARTTLS. Each has a user under load.
type trustSite struct {
	upgradingSite
	from     harness.Release
	backends []*cyrus.Node
	users    []loadedUser
}

type loadedUser struct {
	*mailuser.Load
	before  mailuser.Picture
	backend *cyrus.Node
}

func startTrustSite(t *testing.T, setup trustSetup) *trustSite {
	cyrus.Require(t)
	s := &trustSite{}
	s.programs = must[string](t)(harness.Binaries())
	net := must[*loopback.Net](t)(loopback.Claim())
	t.Cleanup(func() { net.Release() })

	papers := cyrus.Issue(t, setup.certificateFor, "unused")
	if setup.public {
		s.env = []string{"SSL_CERT_FILE=" + papers.File("ca.pem")}
	}
	o := cyrus.Options{Net: net, Users: []string{"jane", "kim"}, NoPush: true, Conf: map[string][]string{
		"": {"tls_server_cert: " + papers.File("server.pem"), "tls_server_key: " + papers.File("server.key")}}}
	o.NamedByAddress = setup.known == inMapOnly

	s.from = harness.Releases[4]
	if setup.private {
		s.from = harness.Releases[5]
	}
	c := harness.Start(t, harness.Options{Bin: s.from.Programs(t), Net: net, Frontends: 2, Env: s.env,
		Args: setup.clusterArgs(t, o, papers)})
	s.relaySite = &relaySite{pairSite: &pairSite{Cluster: c, at: "c1"}}
	o.Mupdate = c.Addr("c1", "mupdate")
	rig := cyrus.Start(t, o)
	s.backends = []*cyrus.Node{rig.Node("be1"), rig.Node("be2")}

	for i, n := range s.backends {
		if setup.known == inRegistry {
			s.ctl(t, "backend", "add", n.Server, "--host", n.Host)
		}
		if setup.known == inRegistry && !setup.public && !setup.private {
			s.ctl(t, "backend", "set", n.Server, "--certificate", papers.File("server.pem"), "--yes")
		}
		s.startUser(t, o.Users[i], n, fmt.Sprint("f", i+1))
	}
	s.awaitMail(t)
	return s
}

func (setup trustSetup) clusterArgs(t *testing.T, o cyrus.Options, papers cyrus.Papers) []string {
	args := must[[]string](t)(cyrus.ClusterArgs(o))
	for setup.known != inFiles && slices.Contains(args, "--backend") {
		i := slices.Index(args, "--backend")
		args = slices.Delete(args, i, i+2)
	}

	settings := []string{"backends.default.tls=starttls", "backends.default.verify=ca",
		fmt.Sprint("backends.default.lmtp=", cyrus.LMTPPort)}
	if setup.known == inMapOnly || setup.private {
		settings = append(settings, "backends.default.ca_file="+papers.File("ca.pem"))
	}
	if setup.known == inMapOnly {
		settings = append(settings, "backends.default.tls_name="+setup.certificateFor)
	}
	for _, id := range []string{"c1", "c2", "c3"} {
		settings = append(settings, id+"/move.authname=cyrus", id+"/move.password=labpass")
	}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	return args
}

func (s *trustSite) startUser(t *testing.T, name string, backend *cyrus.Node, frontend string) {
	u := mailuser.User{Name: name}
	noError(t, u.Create(addresses(backend), mailuser.Small))
	before := must[mailuser.Picture](t)(u.Picture(addresses(backend)))

	load := u.Start(t, mailuser.Traffic{IMAP: s.Addr(frontend, "imap"), LMTP: s.Addr(frontend, "lmtp")})
	s.users = append(s.users, loadedUser{load, before, backend})
}

func (s *trustSite) awaitMail(t *testing.T) {
	t.Helper()
	for _, u := range s.users {
		u.Await(t)
	}
}

// upgradeUnderLoad follows the manual. Mail must flow before and after the finalization.
func (s *trustSite) upgradeUnderLoad(t *testing.T) {
	for _, id := range s.Nodes() {
		if out, err := s.checkConfig(t, id); err != nil {
			t.Fatalf("the check on %s: %v\n%s", id, err, out)
		}
	}
	if s.from.ClusterVersion >= fsm.VersionServing {
		s.run(t, "cluster", "upgrade", "--plan")
		s.upgrade(t, func() { s.awaitMail(t) })
	} else {
		for _, id := range s.Nodes() {
			noError(t, s.Stop(id))
			s.Use(id, s.programs)
		}
		noError(t, s.StartAll(s.Nodes()))
		s.awaitMail(t)
	}

	s.run(t, "cluster", "finalize", "--yes")
	wait.Until(t, pairPatience, "the newest cluster version", func() bool {
		status, err := s.Status(t.Context(), "c1")
		return err == nil && status.Version == fsm.MaxVersion
	})
	s.AwaitEqual(t)
	s.awaitMail(t)

	// Open backend connections would hide a rule that refuses new ones.
	for _, id := range []string{"f1", "f2"} {
		noError(t, s.Stop(id))
		noError(t, s.Start(id))
	}
	s.awaitMail(t)

	for _, u := range s.users {
		u.Check(t, u.before, addresses(u.backend))
	}
}
