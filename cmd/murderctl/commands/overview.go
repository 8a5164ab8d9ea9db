package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/switchover"
	"murder/cmd/murderctl/output"
)

// shownRows is how many rows each part of the overview has without -o wide.
const shownRows = 8

// overview is the output of murderctl status.
type overview struct {
	OK       bool                `json:"ok"` // no finding is a problem
	Cluster  admin.Status        `json:"cluster"`
	Backends []admin.Backend     `json:"backends"`
	Replicas []pairstatus.Status `json:"replicas"`
	Jobs     []move.PlanStatus   `json:"jobs"` // that are not finished, or have failed moves
	Findings []admin.Finding     `json:"findings"`
	// Switchovers are those that are not finished.
	Switchovers []switchover.Status `json:"switchovers,omitempty"`
	// Unknown says why a part could not be read.
	Unknown map[string]string `json:"unknown,omitempty"`
}

func newOverview(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the quorum, nodes, backends, replicas, jobs and problems", Args: cobra.NoArgs,
		Long: "Long lists are cut short, with what needs attention first; -o wide shows all. Exits with 1 if there\n" +
			"is a problem, and with 2 if the node does not respond.",
		Example: "  murderctl status\n" +
			"  murderctl status --watch",
	}
	watch := cmd.Flags().Bool("watch", false, "refresh every 2 seconds until Ctrl-C")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		show := func(ctx context.Context, client *admin.Client) error {
			o, err := fetchOverview(ctx, client)
			if err != nil {
				return codedError{err, 2}
			}
			if format := output.Format(c.format); format == output.JSONFormat {
				err = c.show(cmd, o, output.Table{})
			} else {
				err = o.print(cmd.OutOrStdout(), format == output.WideFormat)
			}
			if err == nil && !o.OK && !*watch {
				return exitCode(1)
			}
			return err
		}
		if *watch {
			return c.again(cmd, 2*time.Second, show)
		}
		return c.ask(cmd, show)
	}
	return cmd
}

// fetchOverview fails only if the cluster's status or the findings cannot be read.
func fetchOverview(ctx context.Context, client *admin.Client) (overview, error) {
	var (
		o                                                         overview
		backends                                                  admin.BackendList
		replicas                                                  []pairstatus.Status
		plans                                                     []move.PlanStatus
		statusErr, findingsErr, backendsErr, replicasErr, jobsErr error
		all                                                       sync.WaitGroup
	)
	all.Go(func() { o.Cluster, statusErr = client.Status(ctx) })
	all.Go(func() {
		replicas, replicasErr = failover.ListPairs.Do(ctx, client)
	})
	all.Go(func() { plans, jobsErr = move.ListPlans.Do(ctx, client) })
	all.Go(func() {
		// An error is ignored: older nodes lack this route, and the findings name these switchovers too.
		latest, _ := switchover.List.Do(ctx, client)
		o.Switchovers = slices.DeleteFunc(latest, func(s switchover.Status) bool { return s.Finished })
	})
	all.Go(func() { // the findings first: they make the frontends probe
		o.Findings, findingsErr = admin.ListFindings.Do(ctx, client)
		backends, backendsErr = admin.ListBackends.Do(ctx, client.AllNodes())
	})
	all.Wait()
	o.OK = !slices.ContainsFunc(o.Findings, func(f admin.Finding) bool { return f.Level == admin.LevelProblem })
	o.Backends, o.Replicas = append([]admin.Backend{}, backends.Backends...), append([]pairstatus.Status{}, replicas...)
	o.Jobs = append([]move.PlanStatus{}, slices.DeleteFunc(plans, func(p move.PlanStatus) bool { return p.Finished() && p.Failed == 0 })...)
	o.Unknown = make(map[string]string)
	for part, err := range map[string]error{"backends": backendsErr, "replicas": replicasErr, "jobs": jobsErr} {
		if err != nil {
			o.Unknown[part] = err.Error()
		}
	}
	return o, cmp.Or(statusErr, findingsErr)
}

func (o overview) print(w io.Writer, wide bool) error {
	var t output.Table
	part := func(title, key, none, more string, rows []string) {
		switch {
		case o.Unknown[key] != "":
			rows = []string{"unknown: " + o.Unknown[key]}
		case len(rows) == 0:
			rows = []string{none}
		case len(rows) > shownRows && !wide:
			rows = append(rows[:shownRows-1], fmt.Sprintf("and %d more: %s", len(rows)-shownRows+1, more))
		}
		for _, row := range rows {
			t.Row(title, row)
			title = " "
		}
	}
	part("Quorum", "", "", "", []string{o.quorum()})
	part("Nodes", "", "none", "murderctl node list", o.nodes())
	part("Backends", "backends", "none", "murderctl backend list", o.backends())
	part("Replicas", "replicas", "none", "murderctl backend replica list", o.replicas())
	if len(o.Cluster.Zones) > 0 {
		part("Zones", "", "", "murderctl status -o wide", zoneRows(o.Cluster))
	}
	if rows := o.mailBackups(); len(rows) > 0 {
		part("Backups", "", "", "murderctl status -o wide", rows)
	}
	part("Jobs", "jobs", "none running", "murderctl move status", o.jobs())
	o.Findings, t.Foot = admin.WithoutRepeats(o.Findings), "\nNo problems found."
	if problems := len(slices.DeleteFunc(slices.Clone(o.Findings), func(f admin.Finding) bool { return f.Level != admin.LevelProblem })); problems > 0 {
		t.Foot = "\n" + counted(problems, "problem") + ":"
	}
	if err := output.Print(w, output.TableFormat, nil, t); err != nil {
		return err
	}
	shown := o.Findings
	if !wide {
		shown = shown[:min(len(shown), shownRows/2)]
	}
	printFindings(w, shown)
	if more := len(o.Findings) - len(shown); more > 0 {
		fmt.Fprintf(w, "and %d more: murderctl doctor\n", more)
	}
	return nil
}

func (o overview) quorum() string {
	s := o.Cluster
	voters := fmt.Sprintf("%d of %d voters respond", s.VotersUp, s.Voters)
	switch {
	case s.ClusterID == "":
		return "none: this node has not joined a cluster"
	case s.VotersUp < s.Quorum:
		return fmt.Sprintf("lost: %s, and %d are needed", voters, s.Quorum)
	case s.Leader == "":
		return voters + ", but there is no leader"
	}
	return fmt.Sprintf("%s, %d can fail; the leader is %s", voters, s.VotersUp-s.Quorum, s.Leader)
}

// nodes has one row for each role, which names the nodes that are not in service. The role "both" counts in two rows.
func (o overview) nodes() (rows []string) {
	for _, role := range []string{"coordinator", "frontend", "agent"} {
		total, well, unwell := 0, 0, make(map[string][]string)
		for _, n := range o.Cluster.Nodes {
			if hasRole := n.Role == role || role == "frontend" && n.ServesMail(); !hasRole {
				continue
			}
			total++
			if state := nodeTrouble(n); state != "" {
				unwell[state] = append(unwell[state], n.ID)
			} else {
				well++
			}
		}
		row := fmt.Sprintf("%d of %s up", well, counted(total, role))
		for _, state := range slices.Sorted(maps.Keys(unwell)) {
			row += "; " + state + ": " + admin.Few(unwell[state])
		}
		if total > 0 {
			rows = append(rows, row)
		}
	}
	return rows
}

func nodeTrouble(n admin.NodeStatus) string {
	switch {
	case n.Error != "":
		return "down"
	case n.Diverged, n.Disputed:
		return "diverged"
	case !n.Synced:
		return "loading"
	case n.StalledSeconds > 0:
		return "stalled"
	case n.Draining:
		return "drained"
	}
	return ""
}

func (o overview) backends() []string {
	var failing, slow, others []string
	for _, b := range o.Backends {
		row := fmt.Sprintf("%s: %s, %s", b.Server, backendVerdict(b), admin.Count(b.Users, "user"))
		if h := b.Health(); h.Failing() {
			role := admin.Count(b.Users, "user")
			if b.ReplicaOf != "" {
				role = "replica of " + b.ReplicaOf
			}
			failing = append(failing, fmt.Sprintf("%s %s, %s", b.Server, h.What, role))
		} else if h.Verdict == admin.VerdictSlow {
			slow = append(slow, row)
		} else {
			others = append(others, row)
		}
	}
	return slices.Concat(failing, slow, others)
}

func (o overview) replicas() []string {
	var lacking, others []string
	for _, r := range o.Replicas {
		row := fmt.Sprintf("%s to %s: %s", r.Backend, r.Replica, r.BriefLag())
		switch {
		case r.State != pairstatus.StateActive:
			row = fmt.Sprintf("%s is %s; %s", r.Backend, r.Condition(), describeTakeover(r))
		case r.Replica == "":
			row = r.Backend + " has no replica"
		case r.LacksReplica():
			row = fmt.Sprintf("%s to %s: not working, %s", r.Backend, r.Replica, r.BriefLag())
		}
		sync := r.DescribeSync()
		if sync != "" && unicode.IsUpper(rune(sync[0])) { // a verdict is a sentence
			row += ". " + sync
		} else if sync != "" {
			row += "; " + sync
		}

		if r.LacksReplica() || sync != "" && !r.Protected {
			lacking = append(lacking, row)
		} else {
			others = append(others, row)
		}
	}
	return append(lacking, others...)
}

// describeTakeover says how far the failover of a fenced backend has come.
func describeTakeover(s pairstatus.Status) string {
	switch j := s.Job; {
	case !s.FailingOver:
		return s.Replica + " has taken over"
	case j != nil && j.Kind == pairjob.KindFailover && !j.Finished && j.State != "failed":
		return fmt.Sprintf("its failover to %s is at the step %s", s.Replica, cmp.Or(j.Step, pairjob.StepFencing))
	}
	return fmt.Sprintf("its failover to %s has stopped before its end", s.Replica)
}

func (o overview) mailBackups() (rows []string) {
	for _, b := range o.Cluster.MailBackups() {
		rows = append(rows, b.Summary(time.Now()))
	}
	return rows
}

func (o overview) jobs() (rows []string) {
	for _, r := range o.Replicas {
		if j := r.Job; j != nil && (!j.Finished || j.State == "failed") {
			rows = append(rows, r.Backend+": "+describeJob(j))
		}
	}
	for _, s := range o.Switchovers {
		rows = append(rows, s.Backend+": switch-over: "+describeSwitchover(s))
	}
	for _, p := range o.Jobs {
		row := fmt.Sprintf("%d (%s): %s, %d of %d moved", p.ID, p.Title, p.State, p.Done, p.Total)
		if p.Failed > 0 {
			row += fmt.Sprintf(", %d failed", p.Failed)
		}
		rows = append(rows, row)
	}
	return rows
}
