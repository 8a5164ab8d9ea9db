package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/cyrusconf"
	"murder/internal/cyrushost"
	"murder/internal/sleep"
	"murder/internal/textfile"
)

// retiredSuffix hides a file from a later join or leave.
const retiredSuffix = ".old"

// steps begins with the only one that can be rolled back. The agent goes late, because its removal tells the
// coordinators that the server is standalone.
func (l *Leave) steps() (list []step) {
	if l.state == nil {
		return nil
	}

	if plan := l.j.cyrusPlan; !plan.Empty() || plan.Interrupted() {
		list = append(list, step{"Restore Cyrus's files, and restart Cyrus, which closes its connections", l.restoreCyrus})
	}
	if accounts := l.state.Accounts; len(accounts) > 0 {
		list = append(list, step{"Delete " + strings.Join(accounts, " and ") + " from sasldb", l.deleteAccounts})
	}
	if l.dataDir != "" {
		list = append(list, step{"Remove the agent from the cluster, disable it, and delete its keys and data", l.removeAgent})
	}
	if secrets := l.state.Secrets; len(secrets) > 0 {
		list = append(list, step{"Delete the bootstrap secret in " + strings.Join(secrets, " and "), l.deleteSecrets})
	}
	return append(list, step{"Delete the files' backups that have the cluster's passwords, and rename the others to *" + retiredSuffix, l.cleanUp})
}

// Apply carries out the plan.
func (l *Leave) Apply(ctx context.Context) error {
	l.j.state.Leaving = l.state
	return l.j.runSteps(ctx, l.steps())
}

// restoreCyrus stops Cyrus first, so that no process, such as a waiting push, runs with half of the files.
func (l *Leave) restoreCyrus(ctx context.Context) error {
	j := l.j
	if err := systemctl(ctx, "stop", j.o.Unit); err != nil {
		return err
	}

	err := j.cyrusPlan.Apply()
	if err == nil {
		err = l.startCyrus(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		err = j.rollBack(context.WithoutCancel(ctx), err)
		if !exists(leaveJournal) { // it is a backend again
			j.state.Leaving = nil
		}
		return errors.Join(err, j.state.save())
	}

	if err := j.cyrusPlan.Commit(); err != nil {
		return err
	}
	l.state.Standalone = true
	return j.state.save()
}

func (l *Leave) startCyrus(ctx context.Context) error {
	j := l.j
	conf, err := readConfiguration(j.o.ImapdConf, j.o.CyrusConf)
	if err != nil {
		return err
	}
	host, port, implicitTLS := conf.IMAPListener()
	if port == 0 {
		return restart(ctx, j.o.Unit)
	}

	j.Site.Host, j.want.Listen.IMAP = host, strconv.Itoa(port)
	if implicitTLS {
		j.want.TLS.Mode = cyrusconf.TLSImplicit
	}
	return j.startCyrus(ctx)
}

func (l *Leave) deleteAccounts(ctx context.Context) error {
	j, realm := l.j, l.state.Name
	listed, err := cyrushost.Run(ctx, "", j.saslCommand("sasldblistusers2")...)
	if err != nil {
		return err
	}

	for _, name := range l.state.Accounts {
		isAccount := func(word string) bool { return word == name+"@"+realm+":" || word == name+":" }
		if !slices.ContainsFunc(strings.Fields(listed), isAccount) {
			j.say("  sasldb has no %s; if another password store has that account, delete it there", name)
		} else if _, err := cyrushost.Run(ctx, "", j.saslCommand("saslpasswd2", "-d", "-u", realm, "--", name)...); err != nil {
			return err
		}
		for word := range strings.FieldsSeq(listed) {
			if strings.HasPrefix(word, name+"@") && !isAccount(word) {
				j.say("  kept %q; if that realm is a former servername, delete it with saslpasswd2 -d", strings.TrimSuffix(word, ":"))
			}
		}

		// Until now, this entry has kept out a former administrator, who would see no mailbox and report all as lost.
		if _, err := cyrushost.Run(ctx, "", j.tools.Args("cyr_deny", "-a", "--", name)...); err != nil {
			return err
		}
	}
	return nil
}

func (l *Leave) removeAgent(ctx context.Context) error {
	if !l.state.AgentRemoved {
		if err := l.endMembership(ctx); err != nil && !l.offline {
			return fmt.Errorf("the agent is still a member: %w; if the cluster is gone, add --offline", err)
		}
		l.state.AgentRemoved = true
		if err := l.j.state.save(); err != nil {
			return err
		}
	}

	if err := errors.Join(systemctl(ctx, "disable", agentUnit), systemctl(ctx, "stop", agentUnit)); err != nil {
		return err
	}
	if l.dataDir != config.Default(config.Agent).Node.DataDir {
		l.j.say("  kept %s, which may have other files too: delete the agent's keys and data there", l.dataDir)
	} else if err := emptyDir(l.dataDir); err != nil {
		return err
	}
	return os.Rename(config.DefaultFile, config.DefaultFile+retiredSuffix)
}

// endMembership goes by the marker of package removal, because the agent can be disconnected before its response.
func (l *Leave) endMembership(ctx context.Context) (err error) {
	const confirmTime = 3 * time.Second // for the agent to report the marker; otherwise doctor says what to do
	marker := filepath.Join(l.dataDir, "removed")
	if !exists(marker) && l.j.agent.Leader == "" {
		return errors.New("it does not run, or reaches no leader")
	}

	limited, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	if !exists(marker) {
		_, err = admin.RemoveNode.At(l.j.agent.Node).Do(limited, l.j.o.Agent)
	}
	for !exists(marker) {
		if expired := sleep.OrError(limited, time.Second/5); expired != nil {
			return errors.Join(err, expired)
		}
	}
	return sleep.OrError(ctx, confirmTime)
}

// deleteSecrets continues after a failure, because a secret can be on a read-only mount.
func (l *Leave) deleteSecrets(context.Context) error {
	for _, path := range l.state.Secrets {
		if err := deleteSecret(path, config.DefaultFile+retiredSuffix); err != nil {
			l.j.say("  kept %q, with which this host can join the cluster: delete it manually (%v)", path, err)
		}
	}
	return nil
}

// deleteSecret refuses a path that the agent's user could have chosen, in the configuration or with a link.
func deleteSecret(path, namedIn string) error {
	info, err := os.Lstat(path)
	switch {
	case !filepath.IsAbs(path):
		return errors.New("the path is relative")
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errors.New("it is not a regular file")
	}

	dir, _ := filepath.Split(path)
	if err := checkWriters("cyrus", namedIn, dir); err != nil {
		return err
	}
	return os.Remove(path)
}

// emptyDir follows no symbolic link in the directory.
func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

var clusterPassword = regexp.MustCompile(`(?mi)^\s*\w*(mupdate|proxy|sync)_password:`)

func (l *Leave) cleanUp(context.Context) error {
	backups, err := l.backups()
	if err != nil {
		return err
	}
	for _, path := range backups {
		if err := retire(path); err != nil {
			return err
		}
	}

	if err := l.j.checkPaths(cyrusconf.PushPath); err != nil {
		return err
	}
	for _, path := range []string{cyrusconf.PushPath, agentJournal, cyrusJournal, stateDir} {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return nil
}

func retire(backup string) error {
	content, err := textfile.ReadRaw(backup)
	switch {
	case err != nil:
		return err
	case clusterPassword.Match(content):
		return os.Remove(backup)
	}
	return os.Rename(backup, backup+retiredSuffix)
}
