package backendjoin

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
	"murder/internal/cyrusconf/syntax"
	"murder/internal/fileplan"
)

// The command runs as root, and the agent as the user murder. This file keeps that user, and any other, from choosing
// what root writes or runs.

// restrictSite drops or refuses what the sender may not choose. Only a token proves that a coordinator has sent it.
func (j *Join) restrictSite() (err error) {
	j.Site.Cyrus, err = cyrusconf.FromRemote(j.Site.Cyrus)
	if err != nil {
		return fmt.Errorf("the cluster's description of this server is invalid: %w; see murderctl doctor", err)
	}
	if j.cluster != nil {
		return nil
	}

	j.Site.Agent = nil
	return checkKnownNames(j.Site.Cyrus, j.conf, j.host.Hostname)
}

// checkKnownNames refuses a name or login from the agent unless imapd.conf already has it in the same role.
func checkKnownNames(want cyrusconf.Server, conf *merge.Server, hostname string) error {
	if own := cmp.Or(conf.Option("servername"), hostname); !strings.EqualFold(own, want.Name) {
		return fmt.Errorf("this server is %s, but its agent describes %.80q: give a token from murderctl backend token",
			own, want.Name)
	}

	for _, role := range []struct{ option, login string }{
		{"proxyservers", want.Proxy.Name},
		{"admins", cmp.Or(want.Admin.Name, want.Proxy.Name)},
	} {
		if !slices.Contains(syntax.Words(conf.Option(role.option)), role.login) {
			return fmt.Errorf("the agent names the login %.40q, which is not in this server's %s and would get access "+
				"to all mail: give a token from murderctl backend token. If the coordinators' files lack that login, "+
				"see docs/runbooks/compromise.md#a-node", role.login, role.option)
		}
	}
	return nil
}

// checkWriters accepts Cyrus's user, who has all mail and passwords anyway, and the group staff, which can write to
// /usr/local on older installations of Debian.
func checkWriters(cyrusUser string, paths ...string) error {
	trusted := fileplan.Writers{UIDs: []int{os.Geteuid()}, GIDs: []int{os.Getegid()}}
	if u, err := user.Lookup(cyrusUser); err == nil {
		uid, _ := strconv.Atoi(u.Uid) // a number on every Unix
		trusted.UIDs = append(trusted.UIDs, uid)
	}
	if g, err := user.LookupGroup("staff"); err == nil {
		gid, _ := strconv.Atoi(g.Gid)
		trusted.GIDs = append(trusted.GIDs, gid)
	}

	for _, path := range paths {
		if err := trusted.Check(path); err != nil {
			return fmt.Errorf("%s is not safe to use as root: %w; see docs/guides/backends.md#if-the-join-fails", path, err)
		}
	}
	return nil
}

// readConfiguration does not use cyrus_user, or a file could vouch for its own owner.
func readConfiguration(imapdConf, cyrusConf string) (*merge.Server, error) {
	conf, err := merge.Read(imapdConf, cyrusConf)
	if err != nil {
		return nil, err
	}
	return conf, checkWriters("cyrus", conf.Paths()...)
}

func (j *Join) checkPaths(paths ...string) error {
	return checkWriters(j.conf.Option("cyrus_user"), paths...)
}

// checkTargets covers what the plan writes besides the files that it has read.
func (j *Join) checkTargets() error {
	var paths []string
	for _, f := range j.ownFiles {
		paths = append(paths, f.Path)
	}
	if sasldb := j.merged.SASL.Path; sasldb != "" {
		paths = append(paths, filepath.Dir(sasldb)) // on Debian, the group sasl can write the file itself
	}
	return j.checkPaths(paths...)
}
