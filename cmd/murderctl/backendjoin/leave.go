package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/internal/config"
	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/merge"
	"murder/internal/fileplan"
	"murder/internal/mbox"
)

const leaveJournal = stateDir + "/leave-files.json"

// leaveState lets an interrupted murderctl backend leave continue.
type leaveState struct {
	merge.Membership
	Standalone   bool `json:"standalone"` // Cyrus runs with the restored files
	AgentRemoved bool `json:"agent_removed"`
	// Secrets are the agent's bootstrap secret files. They go after its configuration, which is invalid without them.
	Secrets []string `json:"secrets,omitempty"`
}

// Leave is one run of murderctl backend leave on a server. It changes neither the map nor any mailbox. The agent can
// make it refuse, but only root's own files decide what it writes and deletes.
type Leave struct {
	j       *Join // has the lock, what was found on the host, and the means to restart Cyrus
	offline bool

	state   *leaveState // nil if the host has nothing to undo
	dataDir string      // the agent's; empty if its configuration is gone
	secrets []string    // files that its configuration names
	cluster admin.LeaveReport
	notes   []string
}

// PrepareLeave changes nothing. With offline, the cluster need not respond. The caller must Close the result.
func PrepareLeave(ctx context.Context, o Options, offline bool) (*Leave, error) {
	l := &Leave{j: &Join{o: o, lastProgress: time.Now()}, offline: offline}
	phases := []func(context.Context) error{l.findAgent, l.j.open, l.j.inspectHost, l.refuseOtherMurder, l.planFiles, l.consultCluster}
	for _, phase := range phases {
		if err := phase(ctx); err != nil {
			l.Close()
			return nil, err
		}
	}
	return l, nil
}

// Close lets the next run begin.
func (l *Leave) Close() { l.j.Close() }

func (j *Join) refuseWhileLeaving(context.Context) error {
	if j.state.Leaving != nil {
		return errors.New("this server has begun to leave its cluster: first finish that with murderctl backend leave")
	}
	return nil
}

func (l *Leave) findAgent(context.Context) error {
	if os.Geteuid() != 0 || !exists(config.DefaultFile) { // open asks for root
		return nil
	}

	cfg, err := config.Load(config.DefaultFile)
	if err != nil {
		return err
	}
	if cfg.Node.Role != config.Agent {
		return fmt.Errorf("this host runs a %s: run the command on the server that leaves or, after that, give its name", cfg.Node.Role)
	}
	l.dataDir = cfg.Node.DataDir
	l.secrets = slices.DeleteFunc([]string{cfg.Cluster.BootstrapSecret, cfg.Cluster.FrontendSecret}, func(path string) bool { return path == "" })
	return nil
}

func (l *Leave) refuseOtherMurder(context.Context) error {
	server := l.j.conf.Option("mupdate_server")
	if _, local := cyrusconf.MUPDATEHost(server); server != "" && (!local || l.dataDir == "") {
		return fmt.Errorf("murderctl backend join has not set up this server: its mupdate_server %q is not a local agent. "+
			"Remove the cluster's options and accounts manually (docs/reference/backend-manual-setup.md)", server)
	}
	return nil
}

func (l *Leave) planFiles(context.Context) error {
	j := l.j
	l.state = j.state.Leaving
	if l.state == nil && l.dataDir == "" {
		return nil
	}

	backups, err := l.backups()
	if err != nil {
		return err
	}
	if err := checkWriters("cyrus", backups...); err != nil {
		return err
	}
	if l.state == nil {
		l.state = &leaveState{Secrets: l.secrets}
		if l.state.Membership, err = j.conf.Membership(j.host); err != nil {
			return err
		}
	}

	j.merged = &merge.Result{}
	if l.joined() || !l.state.Standalone && len(l.state.Accounts) > 0 {
		if j.merged, err = j.conf.Undo(l.state.Membership, j.host); err != nil {
			return err
		}
	}
	j.merged.SASL.Path, l.notes = l.state.SASLDB, j.merged.Notes
	if len(l.state.Accounts) == 0 {
		l.notes = append(l.notes, "imapd.conf no longer names the cluster's accounts, usually murder and mover. "+
			"Find them with sasldblistusers2, and delete them with saslpasswd2 -d.")
	}
	if err := j.checkTargets(); err != nil {
		return err
	}
	j.cyrusPlan, err = fileplan.New(leaveJournal, j.merged.Files)
	return err
}

func (l *Leave) joined() bool { return l.j.conf.Option("mupdate_server") != "" }

func (l *Leave) backups() (all []string, err error) {
	for _, path := range l.j.conf.Paths() {
		found, err := fileplan.AllBackups(path)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// consultCluster is skipped once the files are restored, because a refusal could then only leave Cyrus stopped.
func (l *Leave) consultCluster(ctx context.Context) (err error) {
	if l.state == nil || l.j.state.Leaving != nil && !l.joined() {
		return nil
	}

	limited, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	l.cluster, err = backends.GetLeavePlan.With("server", l.state.Name).Do(limited, l.j.o.Agent)
	if err != nil {
		return l.withoutCluster(err)
	}

	obstacles := l.cluster.Obstacles
	if agent := l.j.agent.Node; l.cluster.Agents[agent] > 1 {
		obstacles = append(obstacles, "Its agent also writes for other backends: see "+admin.Suggest("node backends", agent))
	}
	if len(obstacles) > 0 {
		return fmt.Errorf("nothing was changed, because %s cannot leave yet. Correct this on a coordinator:%s", l.state.Name, lines("- ", obstacles))
	}
	l.notes = append(l.notes, l.cluster.Notes...)
	return l.noteStaleCopies(ctx)
}

func (l *Leave) withoutCluster(cause error) error {
	if !l.offline {
		return fmt.Errorf("nothing was changed, because the cluster has not confirmed that %s can leave: %s\n"+
			"If the cluster is gone, or has removed this agent, add --offline", l.state.Name, cause.Error())
	}
	l.notes = append(l.notes, "The cluster does not respond. After a move or failover, this server lacks mail that other servers have.")
	return nil
}

func (l *Leave) noteStaleCopies(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.j.o.StartTimeout)
	defer cancel()

	inUse := map[mbox.Name]bool{}
	if l.cluster.Mailboxes > 0 {
		err := l.j.o.Agent.EachMailbox(ctx, admin.MailboxQuery{Server: l.cluster.Server}, func(m admin.Mailbox) error {
			inUse[mbox.Name(m.Name)] = true
			return nil
		})
		if err != nil {
			return err
		}
	}

	stale := slices.DeleteFunc(slices.Clone(l.j.mailboxes), func(name mbox.Name) bool { return inUse[name] || !name.IsInbox() })
	if len(stale) > 0 {
		l.notes = append(l.notes, "This server also keeps "+admin.CountNames(stale, "inbox")+" that the cluster does not use here. "+
			"These may be outdated copies: send neither their users nor their mail here.")
	}
	return nil
}

// lines starts a line for each text, which may come from the agent.
func lines(prefix string, texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		b.WriteString("\n" + prefix + admin.Printable(text))
	}
	return b.String()
}

// Plan describes what Apply would do. It has no changes if there is nothing to do.
func (l *Leave) Plan() admin.Plan {
	plan := admin.Plan{Command: "backend leave", Changes: []admin.Change{}}
	if l.state == nil {
		plan.Summary = "This server is in no cluster, and needs no changes."
		return plan
	}

	text := l.j.cyrusPlan.Diff() + lines("Note: ", l.notes)
	if l.cluster.InCluster {
		text += "\n\n" + admin.Printable(l.cluster.Plan) + ".\nThe frontends will refuse these users' logins, and defer their mail."
	}
	text += "\n\nSteps:"
	for i, s := range l.steps() {
		text += fmt.Sprintf("\n  %d. %s", i+1, s.summary)
		plan.Changes = append(plan.Changes, admin.Change{Action: s.summary})
	}
	plan.Subject, plan.Summary = l.state.Name, strings.TrimLeft(text, "\n")+"\n"
	return plan
}
