package commands

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/switchover"
	"murder/cluster/pairs/zone"
)

// pairOptions are the flags of backend fail-over, switch-over and return.
type pairOptions struct {
	failover   failover.Request
	switchover switchover.Request
	yes        *bool
	detach     bool
}

// acceptZone lets a command for one backend take --zone instead.
func (c *ctl) acceptZone(cmd *cobra.Command, opts *pairOptions, usage string) {
	name, single := cmd.Flags().String("zone", "", usage), cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 || cmd.Flags().Changed("zone") == (len(args) == 1) {
			return errors.New("name either one backend, or a zone with --zone")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			return single(cmd, args)
		}
		return c.runZone(cmd, *name, *opts)
	}
}

// runZone plans the steps of all servers in a zone, has them confirmed together, and applies those that are not blocked.
func (c *ctl) runZone(cmd *cobra.Command, name string, opts pairOptions) error {
	action := zone.Action(cmd.Name())
	if opts.switchover.Cancel {
		action = zone.Cancel
	}
	outline, err := post(c, cmd, zone.Steps, zone.Request{Zone: name, Action: action})
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Code == http.StatusNotFound {
		refusal.Message = "this node runs a version without operations on a zone"
	}
	if err != nil {
		return err
	}

	opts.failover.By, opts.switchover.By = operatorName(), operatorName()
	opts.failover.IfDown = action == zone.FailOver // naming the wrong zone must not power it off
	if action == zone.SwitchOver {
		opts.switchover.Zone = outline.Zone
	}
	report := newZoneReport(action, outline)
	if action != zone.Cancel { // which has no plan
		c.eachServer(cmd, report.pending(), func(cmd *cobra.Command, s *zoneServer) { c.planStep(cmd, s, opts) })
		if err := c.confirmZone(cmd, report, opts); err != nil {
			return err
		}
	}

	report.Applied = len(report.pending()) > 0
	c.eachServer(cmd, report.pending(), func(cmd *cobra.Command, s *zoneServer) { c.applyStep(cmd, s, opts) })
	if err := c.show(cmd, report, report.table()); err != nil {
		return err
	}
	return report.verdict()
}

func (c *ctl) confirmZone(cmd *cobra.Command, report *zoneReport, opts pairOptions) error {
	plan := report.plan(opts)
	switch {
	case len(plan.Changes) == 0:
		return nil
	case len(report.pending()) == 0:
		if err := c.confirm(cmd, false, &plan, report); !errors.Is(err, errNotConfirmed) {
			return err
		}
		return fmt.Errorf("nothing was done: all that is left to do in %s is blocked, as shown above", report.Zone)
	}

	err := c.confirm(cmd, *opts.yes, &plan, report)
	c.planDone(cmd) // now, because the command that continues after a partial failure has a shorter plan
	return err
}

// eachServer works on all servers concurrently, because each can wait for the same dead hosts. Progress lines get the server's name.
func (c *ctl) eachServer(cmd *cobra.Command, servers []*zoneServer, work func(*cobra.Command, *zoneServer)) {
	c.following = len(servers)

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, s := range servers {
		own := new(cobra.Command)
		own.SetContext(cmd.Context())
		own.SetErr(labeledWriter{cmd.ErrOrStderr(), &mu, s.Server})
		wg.Go(func() { work(own, s) })
	}
	wg.Wait()
}

// pollInterval keeps the requests for all jobs that are followed below 20 a second.
func (c *ctl) pollInterval() time.Duration {
	return time.Duration(max(c.following, 4)) * 50 * time.Millisecond
}

// labeledWriter takes one line for each write.
type labeledWriter struct {
	w     io.Writer
	mu    *sync.Mutex
	label string
}

func (l labeledWriter) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := fmt.Fprintf(l.w, "%s: %s", l.label, line)
	return len(line), err
}

var failoverEndpoints = map[zone.Action]failover.Change{zone.FailOver: failover.FailOver, zone.Return: failover.Return}

func (c *ctl) planStep(cmd *cobra.Command, s *zoneServer, opts pairOptions) {
	opts.failover.Backend, opts.switchover.Backend = s.Backend, s.Backend

	var err error
	if s.Action == zone.SwitchOver {
		s.Switchover, err = postOrNil(c, cmd, switchover.Swap, opts.switchover)
	} else {
		s.Failover, err = postOrNil(c, cmd, failoverEndpoints[s.Action], opts.failover)
	}

	if err != nil {
		s.Blocked = strings.TrimPrefix(err.Error(), "nothing was done: ")
	} else if s.Failover != nil {
		s.Blocked = s.Failover.Blocked
	}
}

func (c *ctl) applyStep(cmd *cobra.Command, s *zoneServer, opts pairOptions) {
	apply := c.applySwitchoverStep
	if s.Failover != nil {
		apply = c.applyFailoverStep
	}

	if err := apply(cmd, s, opts); err != nil {
		s.Error = err.Error()
	}
	cmd.PrintErrln(s.outcome()) // another server may take much longer
}

func (c *ctl) applyFailoverStep(cmd *cobra.Command, s *zoneServer, opts pairOptions) error {
	req := opts.failover
	req.Backend, req.Apply = s.Backend, true
	report, err := post(c, cmd, failoverEndpoints[s.Action], req)
	if err != nil {
		return err
	}

	s.Failover = &report
	if opts.detach {
		return nil
	}
	report.Status, err = c.followJob(cmd, report.Status)
	if err != nil {
		return fmt.Errorf("the work continues, see murderctl backend replica list: %w", err)
	}
	c.explainKept(cmd, &report)
	return failoverVerdict(report)
}

func (c *ctl) applySwitchoverStep(cmd *cobra.Command, s *zoneServer, opts pairOptions) (err error) {
	req := opts.switchover
	req.Backend, req.Apply = s.Backend, !req.Cancel
	if req.Cancel || s.Switchover.Job == 0 {
		s.Switchover, err = postOrNil(c, cmd, switchover.Swap, req)
	}
	if err != nil || opts.detach {
		return err
	}

	s.Switchover.Status, err = c.followSwitchover(cmd, s.Switchover.Status)
	if err != nil {
		return fmt.Errorf("the work continues; to follow it, repeat the command: %w", err)
	}
	return switchoverVerdict(s.Switchover.Status, req.Cancel)
}

// postOrNil is post for a report that is absent after an error.
func postOrNil[In, Out any](c *ctl, cmd *cobra.Command, e admin.Endpoint[In, Out], in In) (*Out, error) {
	return post(c, cmd, admin.Endpoint[In, *Out](e), in)
}
