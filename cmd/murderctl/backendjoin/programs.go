package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrushost"
)

var errNoCyrus = errors.New("on Debian, install cyrus-imapd, cyrus-pop3d, cyrus-replication, sasl2-bin and libsasl2-modules; " +
	"on RHEL, cyrus-imapd, cyrus-imapd-utils, cyrus-sasl and cyrus-sasl-plain")

// masterPath finds Cyrus's master in the ExecStart property of its unit.
var masterPath = regexp.MustCompile(`path=(/\S*master) `)

// findPrograms prefers the installation that Cyrus runs, because a host can have a package and a build from source.
func (j *Join) findPrograms(ctx context.Context) error {
	inUse := j.conf.Executables()
	if m := masterPath.FindStringSubmatch(unitProperty(ctx, j.o.Unit, "ExecStart")); m != nil {
		inUse = append(inUse, m[1])
	}

	var missing []string
	find := func(program string) string {
		dir := cyrushost.Find(program, inUse...)
		if dir == "" {
			missing = append(missing, program)
		}
		return dir
	}
	j.tools = cyrushost.Tools{Dir: find("ctl_mboxlist"), ImapdConf: j.o.ImapdConf}
	j.servicesDir, j.saslDir = find("imapd"), find("saslpasswd2")
	if len(missing) > 0 {
		return fmt.Errorf("cannot find %s: add the directory to PATH, or %w", strings.Join(missing, ", "), errNoCyrus)
	}
	return j.checkPaths(j.tools.Dir, j.servicesDir, j.saslDir)
}

// paths returns where this installation differs from Debian's.
func (j *Join) paths(ctx context.Context) (p cyrusconf.Paths) {
	if j.tools.Dir != cyrushost.Dirs[0] || !exists("/usr/sbin/cyrus") {
		p.Tools, p.Services = j.tools.Dir, j.servicesDir
	}
	if j.o.ImapdConf != "/etc/imapd.conf" {
		p.ImapdConf = j.o.ImapdConf
	}

	// Unless Cyrus needs this directory itself, nothing may create it at the next boot.
	const run = "/run/cyrus/"
	inUse := slices.ContainsFunc([]string{"proc_path", "mboxname_lockpath", "lmtpsocket", "idlesocket"},
		func(option string) bool { return strings.Contains(j.conf.Option(option), run) })
	if !inUse || !j.account.Can(ctx, cyrushost.Write, run) {
		p.Run = filepath.Clean(j.conf.Option("configdirectory"))
	}
	return p
}
