// Package backendjoin is the host's side of murderctl backend join. Prepare inspects the host and the site, and refuses
// what conflicts (conflicts.go). Apply then runs steps that are each safe to repeat (steps.go).
// PrepareLeave is the way back (leave.go).
package backendjoin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends/enroll"
	"murder/cluster/members/jointoken"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/internal/config"
	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
	"murder/internal/cyrushost"
	"murder/internal/fileplan"
	"murder/internal/mbox"
)

const (
	agentTimeout  = 35 * time.Second // the agent gives up first, and says why
	progressEvery = 5 * time.Second
)

// ErrNotJoined means that the command needs a token.
var ErrNotJoined = errors.New("this server has not joined: give a new token from murderctl backend token NAME, or that of an interrupted run")

// Options are the command's input.
type Options struct {
	Token                *string // nil on a server that has joined
	ImapdConf, CyrusConf string
	Unit                 string // Cyrus's
	SMTPHost             string
	MaxChild             string // a number, "auto" or ""
	StartTimeout         time.Duration
	Print                bool // the caller will use Export instead of Apply
	MailLost             bool // the host may lack the mailboxes that the map has on it

	Agent      *admin.Client
	AwaitAgent func(context.Context) error // until it serves
	Progress   io.Writer
}

// Join is one run of the command.
type Join struct {
	Site enroll.Site

	o            Options
	lock         *os.File
	state        state
	lastProgress time.Time

	// What Prepare has found.
	cluster   *enroll.Client // nil without an unused token
	tools     cyrushost.Tools
	conf      *merge.Server
	host      merge.Host
	mailboxes []mbox.Name
	agent     admin.Status // zero unless it runs
	running   bool         // Cyrus
	lag       supervisor.Lag
	protected bool // its pair; unlike the lag, that is still known after an election
	failsOver bool // automatically, if this server stops responding

	// Where Cyrus is installed.
	servicesDir, saslDir string
	account              cyrushost.Account
	sasldb               sasldb

	// What it has planned.
	want        cyrusconf.Server
	certificate []byte // in DER
	agentToken  string
	agentFiles  []fileplan.File
	ownFiles    []fileplan.File // for Cyrus, and not merged
	merged      *merge.Result
	agentPlan   *fileplan.Plan
	cyrusPlan   *fileplan.Plan
	reloadPID   int // of Cyrus's master, if a reload is enough for cyrusPlan
}

// Prepare changes nothing, on the host or in the cluster. The caller must Close the result.
func Prepare(ctx context.Context, o Options) (*Join, error) {
	j := &Join{o: o, lastProgress: time.Now()}
	for _, phase := range []func(context.Context) error{j.open, j.refuseWhileLeaving, j.inspectHost, j.refuseOldCyrus, j.inspectSite, j.planFiles, j.refuseConflicts} {
		if err := phase(ctx); err != nil {
			j.Close()
			return nil, err
		}
	}
	return j, nil
}

// Close lets the next run begin.
func (j *Join) Close() { j.lock.Close() }

func (j *Join) open(context.Context) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("this command reads and changes Cyrus's configuration: run it as root")
	}

	j.lock, err = os.OpenFile(lockPath, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := syscall.Flock(int(j.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return errors.New("another murderctl backend join or leave is running on this host: wait until it has finished")
	}
	j.state, err = loadState()
	if err != nil || j.o.Token == nil {
		return err
	}
	return j.useToken(*j.o.Token)
}

func (j *Join) useToken(line string) error {
	token, err := jointoken.Parse(line)
	switch {
	case err != nil:
		return errors.New("the token is incomplete: copy the whole line that murderctl backend token printed")
	case token.Role != jointoken.Backend:
		return fmt.Errorf("this token is for a node with the role %.20s: create one with murderctl backend token NAME", token.Role)
	case token.ID == j.state.UsedToken:
		return nil
	}

	j.state.Nonce, j.state.Password = cmp.Or(j.state.Nonce, rand.Text()), cmp.Or(j.state.Password, rand.Text())
	j.cluster = &enroll.Client{Token: token, Nonce: j.state.Nonce}
	return nil
}

func (j *Join) inspectHost(ctx context.Context) (err error) {
	if !exists(j.o.ImapdConf) {
		return fmt.Errorf("there is no %s: name Cyrus's file with --imapd-conf, or %w", j.o.ImapdConf, errNoCyrus)
	}
	j.conf, err = readConfiguration(j.o.ImapdConf, j.o.CyrusConf)
	if err != nil {
		return err
	}
	err = cmp.Or(j.findPrograms(ctx), j.checkPaths(config.DefaultFile, stateDir))
	if err != nil {
		return err
	}

	j.mailboxes, err = j.tools.Mailboxes(ctx)
	if err != nil {
		return err
	}
	dirs := append([]string{j.servicesDir, j.tools.Dir}, cyrushost.Dirs...)
	j.host = merge.Host{HasMail: len(j.mailboxes) > 0, Installed: merge.InstalledIn(dirs...)}
	j.host.Hostname, err = os.Hostname()
	if err != nil {
		return err
	}
	j.host.MaxChild, err = chooseMaxChild(j.o.MaxChild, readHostLimits(ctx, j.o.Unit))
	if err != nil {
		return err
	}
	j.host.Group, err = cyrusGroup(j.conf)
	if err != nil {
		return err
	}
	groups := append([]string{j.host.Group}, strings.Fields(unitProperty(ctx, j.o.Unit, "SupplementaryGroups"))...)
	j.account, err = cyrushost.LookupAccount(ctx, j.conf.Option("cyrus_user"), groups...)
	if err != nil {
		return err
	}
	j.running = isActive(ctx, j.o.Unit)

	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	j.agent, _ = j.o.Agent.Status(ctx) // a new host has none
	return nil
}

// refuseOldCyrus precedes the plan, which assumes the options and defaults of 3.2.
func (j *Join) refuseOldCyrus(ctx context.Context) error {
	if err := j.tools.CheckRelease(ctx); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return nil
}

func (j *Join) inspectSite(ctx context.Context) (err error) {
	switch {
	case j.cluster != nil:
		j.Site, err = j.cluster.Preview(ctx)
	case j.conf.Option("mupdate_password") == "":
		return ErrNotJoined
	default:
		j.Site, err = j.readSite(ctx, cmp.Or(j.conf.Option("servername"), j.host.Hostname))
	}
	if err != nil {
		return err
	}

	err = j.restrictSite()
	if err != nil || j.agent.ClusterID == "" || j.Site.Cyrus.Replication == nil {
		return err
	}
	pair, err := j.readPair(ctx)
	j.lag, j.protected = *cmp.Or(pair.Lag, new(supervisor.Lag)), pair.Protected
	j.failsOver = pair.AutoSeconds > 0 && j.Site.Primary == ""
	return err
}

func (j *Join) readSite(ctx context.Context, server string) (enroll.Site, error) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	return enroll.GetSite.With("server", server).Do(ctx, j.o.Agent)
}

func (j *Join) readPairs(ctx context.Context) ([]pairstatus.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	return failover.ListPairs.Do(ctx, j.o.Agent)
}

// readPair returns a zero status if this server is in no pair.
func (j *Join) readPair(ctx context.Context) (pairstatus.Status, error) {
	pairs, err := j.readPairs(ctx)
	for _, pair := range pairs {
		if pair.Backend == cmp.Or(string(j.Site.Primary), j.Site.Cyrus.Name) {
			return pair, nil
		}
	}
	return pairstatus.Status{}, err
}

func (j *Join) readLag(ctx context.Context) (supervisor.Lag, error) {
	pair, err := j.readPair(ctx)
	if pair.Lag == nil {
		return supervisor.Lag{}, err
	}
	return *pair.Lag, nil
}

// Plan describes what Apply or Export would do. It has no changes if there is nothing to do.
func (j *Join) Plan() admin.Plan {
	plan := admin.Plan{Command: "backend join", Subject: j.want.Name}
	var text strings.Builder
	text.WriteString(j.agentPlan.Diff() + j.cyrusPlan.Diff())
	for _, note := range slices.Concat(j.notes(), j.hostNotes(), j.frontendNotes(), j.restartNotes(), j.restoreNotes()) {
		fmt.Fprintf(&text, "\nNote: %s", note)
	}

	steps := j.steps()
	if len(steps) == 0 {
		fmt.Fprintf(&text, "\n%s needs no changes.", j.want.Name)
	} else {
		text.WriteString("\n\nSteps:")
	}
	for i, s := range steps {
		fmt.Fprintf(&text, "\n  %d. %s", i+1, s.summary)
		plan.Changes = append(plan.Changes, admin.Change{Action: s.summary})
	}
	plan.Summary = strings.TrimLeft(text.String(), "\n") + "\n"
	return plan
}

func (j *Join) say(format string, args ...any) {
	j.lastProgress = time.Now()
	fmt.Fprintf(j.o.Progress, format+"\n", args...)
}

// progress is say for loops: it skips lines that follow each other quickly.
func (j *Join) progress(format string, args ...any) {
	if time.Since(j.lastProgress) >= progressEvery {
		j.say("  "+format, args...)
	}
}
