package commands

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cmd/murderctl/output"
	"murder/internal/safejson"
)

// gateLimit is how long the cluster may take to be fit for the next step.
const gateLimit = 30 * time.Second

// upgrade walks a cluster from one version of murderd to the next.
type upgrade struct {
	ctl    *ctl
	cmd    *cobra.Command
	client *admin.Client

	to                string
	exec              string
	stable, nodeLimit time.Duration
	total             int
	done              atomic.Int32
}

func newUpgrade(c *ctl) *cobra.Command {
	u := &upgrade{ctl: c}
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Run a rolling upgrade of all nodes", Args: cobra.NoArgs,
		Long: "Upgrades the learners first, a fifth at a time, then the voters one by one, and the leader last.\n" +
			"If any backend has a replica, the agents also restart one by one.\n" +
			"Before each step, every node must respond, be caught up and have the same map, and the cluster must\n" +
			"keep its quorum without the node. The node is then restarted with the new version,\n" +
			"either by --exec or by you while the command waits. The upgrade continues once the node has been\n" +
			"healthy for --stable.\n\n" +
			"The first failure stops the upgrade. Repeat the command to resume: it skips nodes that already run\n" +
			"the new version. Nodes can be downgraded until the cluster version is raised (--finalize, \"cluster\n" +
			"finalize\" or cluster.auto_finalize).",
		Example: "  murderctl cluster upgrade --plan\n" +
			"  murderctl cluster upgrade --exec 'ssh {host} systemctl restart murderd' --finalize",
	}
	f := cmd.Flags()
	f.StringVar(&u.to, "to", version, "target `version` of murderd; by default the version of murderctl")
	f.StringVar(&u.exec, "exec", "", "shell `command` that restarts a node with the new version; {node} and {host} are replaced")
	f.DurationVar(&u.stable, "stable", 10*time.Second, "how long a restarted node must stay healthy before the next step")
	f.DurationVar(&u.nodeLimit, "node-timeout", 10*time.Minute, "timeout for each node")
	planOnly := f.Bool("plan", false, "only show the order, and what blocks the first step")
	finalize := f.Bool("finalize", false, "raise the cluster version afterwards, which prevents a downgrade")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		u.cmd = cmd
		if u.client, err = c.client(); err != nil {
			return usageError{err}
		}
		defer u.client.Close()

		s, err := u.status(cmd.Context())
		if err != nil {
			return err
		}
		if err := status.CheckRollingUpgrade(s); err != nil {
			return err
		}
		if *planOnly {
			return u.show(cmd.Context(), s)
		}
		return u.run(cmd.Context(), s, *finalize)
	}
	return cmd
}

// upgradePlan is what --plan -o json prints.
type upgradePlan struct {
	To      string        `json:"to"`
	Waves   []status.Wave `json:"waves"`
	Problem string        `json:"problem,omitempty"` // in the way of the first wave
	Notes   []string      `json:"notes,omitempty"`
}

func (u *upgrade) show(ctx context.Context, s admin.Status) error {
	p := upgradePlan{To: u.to, Waves: u.order(ctx, s)}
	t := output.Table{Head: []string{"STEP", "KIND", "NODES"}}
	for i, w := range p.Waves {
		t.Row(i+1, w.Kind, strings.Join(w.Nodes, " "))
	}
	t.Foot = fmt.Sprintf("to version %s; the cluster version is %d", u.to, s.Version)
	switch {
	case len(p.Waves) == 0:
		t.Foot = fmt.Sprintf("every node runs version %s; %s", u.to, u.next(s))
	default:
		p.Notes = u.notes(ctx, s)
		t.Foot = strings.Join(append([]string{t.Foot}, p.Notes...), "\n")
		if err := u.mayGoDown(ctx, p.Waves[0]); err != nil {
			p.Problem = err.Error()
			t.Foot += "\nthe first step is blocked: " + p.Problem
		}
	}
	return u.ctl.show(u.cmd, p, t)
}

func (u *upgrade) run(ctx context.Context, s admin.Status, finalize bool) (err error) {
	for _, note := range u.notes(ctx, s) {
		u.say("", "note", note)
	}

	for _, w := range u.order(ctx, s) {
		u.total += len(w.Nodes)
	}
	for {
		waves := u.order(ctx, s) // again each time: who leads may have changed
		if len(waves) == 0 {
			break
		}
		if err := u.upgrade(ctx, waves[0]); err != nil {
			return fmt.Errorf("the upgrade has stopped; repeat the command to resume it: %w", err)
		}
		if s, err = u.status(ctx); err != nil {
			return err
		}
	}
	u.say("", "done", fmt.Sprintf("every node runs version %s", u.to))
	if !finalize {
		u.say("", "next", u.next(s))
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, u.ctl.timeout)
	defer cancel()
	a, err := admin.FinalizeVersion.Do(ctx, u.client)
	if err != nil {
		return err
	}
	u.say("", "finalized", fmt.Sprintf("the cluster version is %d", a.Version))
	return nil
}

// order returns the remaining waves. If the backends cannot be listed, it assumes that they have replicas.
func (u *upgrade) order(ctx context.Context, s admin.Status) []status.Wave {
	if !slices.ContainsFunc(s.Nodes, func(n admin.NodeStatus) bool { return n.Role == "agent" }) {
		return status.UpgradeOrder(s, u.to, false)
	}

	ctx, cancel := context.WithTimeout(ctx, u.ctl.timeout)
	defer cancel()
	list, err := admin.ListBackends.Do(ctx, u.client)
	paired := func(b admin.Backend) bool { return b.ReplicaOf != "" || b.Fenced }
	return status.UpgradeOrder(s, u.to, err != nil || slices.ContainsFunc(list.Backends, paired))
}

// next is what is left to do.
func (u *upgrade) next(s admin.Status) string {
	switch {
	case s.VersionPossible <= s.Version:
		return fmt.Sprintf("the cluster version is %d", s.Version)
	case s.VersionRaisedAt.IsZero():
		return fmt.Sprintf("the cluster version stays %d until murderctl cluster finalize", s.Version)
	}
	return fmt.Sprintf("the cluster version stays %d until %s, or murderctl cluster finalize", s.Version, s.VersionRaisedAt.Local().Format(time.DateTime))
}

// upgrade takes one wave through all steps.
func (u *upgrade) upgrade(ctx context.Context, w status.Wave) error {
	look, cancelLook := context.WithTimeout(ctx, gateLimit)
	defer cancelLook()
	if err := u.retry(look, func() error { return u.mayGoDown(look, w) }); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, u.nodeLimit)
	defer cancel()
	var wg sync.WaitGroup
	failed := make([]error, len(w.Nodes))
	for i, id := range w.Nodes {
		action := admin.Action{Subject: id, Event: "upgraded", Details: []string{"version " + u.to}}
		wg.Go(func() { failed[i] = u.ctl.audited(u.cmd, action, func() error { return u.restart(ctx, id) }) })
	}
	wg.Wait()
	return errors.Join(failed...)
}

// mayGoDown is the health gate.
func (u *upgrade) mayGoDown(ctx context.Context, w status.Wave) error {
	s, err := u.status(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, u.ctl.timeout)
	defer cancel()
	d, err := admin.GetDigest.Do(ctx, u.client)
	if err != nil {
		return err
	}
	if err := status.MayRestart(s, d, w); err != nil {
		return err
	}
	return u.checkCertificates(ctx, s)
}

func (u *upgrade) restart(ctx context.Context, id string) error {
	s, err := u.status(ctx)
	if err != nil {
		return err
	}
	n, _ := s.Member(id)
	if n.Version != u.to {
		if err := u.drain(ctx, n); err != nil {
			return fmt.Errorf("draining node %s: %w", id, err)
		}
		if err := u.start(ctx, n); err != nil {
			return fmt.Errorf("restarting node %s: %w", id, err)
		}
	} else if _, err := admin.UndrainNode.At(id).Do(ctx, u.client); err != nil { // restarted before, and drained again by hand
		return fmt.Errorf("undraining node %s: %w", id, err)
	}
	if err := u.awaitHealthy(ctx, id); err != nil {
		return err
	}
	u.say(id, "upgraded", fmt.Sprintf("%d of %d nodes", u.done.Add(1), u.total))
	return nil
}

// drain takes a coordinator out of service. Other nodes keep their ports open until they restart, and drain themselves then.
func (u *upgrade) drain(ctx context.Context, n admin.NodeStatus) error {
	onlyCoordinates := n.Role == "coordinator"
	for service := range n.Services {
		onlyCoordinates = onlyCoordinates && (service == "mupdate" || service == "http")
	}
	if !onlyCoordinates {
		return nil
	}
	u.say(n.ID, "drain", "")
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return u.retry(ctx, func() error { // nobody may lead at the moment
		_, err := admin.DrainNode.At(n.ID).Do(ctx, u.client)
		return err
	})
}

// plainHost matches a name that means nothing to a shell, and that ssh cannot take for an option.
var plainHost = regexp.MustCompile(`^[A-Za-z0-9:_][A-Za-z0-9.:_-]*$`)

// start runs the operator's command, or waits for the operator.
func (u *upgrade) start(ctx context.Context, n admin.NodeStatus) error {
	host, _, err := net.SplitHostPort(n.Address)
	if err != nil || !plainHost.MatchString(host) || !plainHost.MatchString(n.ID) {
		return fmt.Errorf("address %q is not safe to use in a command line", n.Address)
	}
	if u.exec == "" {
		u.say(n.ID, "waiting", fmt.Sprintf("restart murderd on %s with version %s now", host, u.to))
		return nil
	}
	line := strings.NewReplacer("{node}", n.ID, "{host}", host).Replace(u.exec)
	u.say(n.ID, "exec", line)
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	out := output.Unescaped(u.cmd.ErrOrStderr())
	cmd.Stdout, cmd.Stderr = out, out
	return cmd.Run()
}

// awaitHealthy returns when a node has been well for a while without a break.
func (u *upgrade) awaitHealthy(ctx context.Context, id string) error {
	var since time.Time
	return u.retry(ctx, func() error {
		s, err := u.status(ctx)
		if err == nil {
			n, _ := s.Member(id)
			err = status.CheckUpgraded(n, u.to)
		}
		if err != nil {
			since = time.Time{}
			return err
		}
		if since.IsZero() {
			since = time.Now()
			u.say(id, "well", fmt.Sprintf("runs version %s and has caught up; watching it for %s", u.to, u.stable))
		}
		if rest := u.stable - time.Since(since); rest > 0 {
			return fmt.Errorf("node %s has not been healthy for %s yet", id, u.stable)
		}
		return nil
	})
}

// retry asks until the answer is good or time is up. The node that is asked may be the one that restarts.
func (u *upgrade) retry(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil || errors.Is(err, errRefusesCertificate) {
			return err
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return err
		}
	}
}

func (u *upgrade) status(ctx context.Context) (s admin.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, u.ctl.timeout)
	defer cancel()
	return u.client.Status(ctx)
}

var saying sync.Mutex

// say prints one line of progress.
func (u *upgrade) say(node, step, detail string) {
	saying.Lock()
	defer saying.Unlock()
	out := u.cmd.OutOrStdout()
	if u.ctl.format == string(output.JSONFormat) {
		_ = safejson.NewEncoder(out).Encode(struct { // lost output must not interrupt an upgrade
			Time   time.Time `json:"time"`
			Node   string    `json:"node,omitempty"`
			Step   string    `json:"step"`
			Detail string    `json:"detail,omitempty"`
		}{time.Now().UTC(), node, step, detail})
		return
	}
	fmt.Fprintln(out, strings.Join(strings.Fields(fmt.Sprintf("%s %s %s %s", time.Now().Format(time.TimeOnly), node, step, detail)), " "))
}
