package backendjoin

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"murder/internal/cyrushost"
)

// newSASLDB is for a host that has no database. It is named in imapd.conf, because libsasl does not reveal its default.
const newSASLDB = "/etc/cyrus-sasldb2"

// sasldb is the database with the cluster's accounts.
type sasldb struct {
	path     string // empty if it is unknown or unused
	isNew    bool
	unlisted bool // it is at a default path that only libsasl knows
}

func (j *Join) findSASLDB(ctx context.Context) sasldb {
	inUse := strings.Contains(j.conf.Option("sasl_pwcheck_method"), "auxprop") &&
		strings.Contains(cmp.Or(j.conf.Option("sasl_auxprop_plugin"), "sasldb"), "sasldb")
	if j.host.HasAccounts && !inUse {
		return sasldb{}
	}
	if path := j.conf.Option("sasl_sasldb_path"); path != "" {
		return sasldb{path: path}
	}

	for _, path := range []string{"/etc/sasl2/sasldb2", "/etc/sasldb2"} {
		if exists(path) {
			return sasldb{path: path}
		}
	}
	switch {
	case listsAccounts(cyrushost.Run(ctx, "", filepath.Join(j.saslDir, "sasldblistusers2"))):
		return sasldb{unlisted: true}
	case j.host.HasAccounts:
		return sasldb{}
	}
	return sasldb{path: newSASLDB, isNew: true}
}

// listsAccounts reads the output of sasldblistusers2, which exits with 0 even if it cannot open the database.
func listsAccounts(output string, err error) bool {
	return err == nil && strings.Contains(output, ": userPassword")
}

// saslProblems finds what would make libsasl refuse the cluster's logins.
func (j *Join) saslProblems(ctx context.Context) (list []string) {
	if j.sasldb.unlisted && !listsAccounts(j.account.Run(ctx, filepath.Join(j.saslDir, "sasldblistusers2"))) {
		list = append(list, fmt.Sprintf("The user %s cannot read libsasl's sasldb. Let the group %s read that file.", j.account.Name, j.host.Group))
	}
	if j.host.HasAccounts {
		return list
	}

	for _, viewer := range []string{"saslpluginviewer", "pluginviewer"} { // a host can have neither
		plugins, _ := j.account.Run(ctx, filepath.Join(j.saslDir, viewer), "-s") // it fails if there is no mechanism
		if strings.Contains(plugins, "mechanisms") && !slices.Contains(strings.Fields(plugins), "PLAIN") {
			return append(list, "libsasl lacks the mechanism PLAIN. Install libsasl2-modules (Debian) or cyrus-sasl-plain (RHEL).")
		}
	}
	return list
}

// usesDirectory reports whether Cyrus refuses the names that ptloader does not find (lib/auth_pts.c, mycanonifyid).
func (j *Join) usesDirectory() bool { return strings.EqualFold(j.conf.Option("auth_mech"), "pts") }

func (j *Join) clusterLogins() []string {
	return slices.Compact(strings.Fields(j.want.Proxy.Name + " " + j.want.Admin.Name))
}

// directoryProblems needs a running Cyrus, whose master starts ptloader.
func (j *Join) directoryProblems(ctx context.Context) (list []string) {
	if !j.usesDirectory() || !j.running {
		return nil
	}
	// lmtpd and sync_client also look up the login that they send (mysasl_cb in lmtpd.c and sync_client.c).
	names := append(j.clusterLogins(), j.want.MUPDATE.Name)

	socket := cmp.Or(j.conf.Option("ptloader_sock"), j.conf.Option("configdirectory")+"/ptclient/ptsock")
	for _, name := range names {
		if err := cyrushost.ResolveLogin(ctx, socket, name); err != nil {
			list = append(list, fmt.Sprintf("auth_mech is pts, so the directory must have the login %s, but %v. See %s.", name, err, directoryGuide))
		}
	}
	return list
}

const directoryGuide = "docs/guides/ldap.md#backends-with-ptloader"
