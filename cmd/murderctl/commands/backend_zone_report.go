package commands

import (
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/switchover"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/pairs/zone"
	"murder/cmd/murderctl/output"
	"murder/internal/mbox"
)

// zoneReport is the plan of an operation on a zone, and then its result.
type zoneReport struct {
	Zone    string        `json:"zone"`
	Action  zone.Action   `json:"action"`
	Applied bool          `json:"applied"`
	Servers []*zoneServer `json:"servers"`
	// These are explained in zone.Outline.
	LoseReplica []string `json:"lose_replica,omitempty"`
	DeferMail   []string `json:"defer_mail,omitempty"`
	Unzoned     []string `json:"unzoned,omitempty"`
	OtherZones  []string `json:"other_zones,omitempty"`
}

// zoneServer is a step with the report that the command for one backend would print.
type zoneServer struct {
	zone.Step
	Failover   *failover.Report   `json:"failover,omitempty"` // also of a return
	Switchover *switchover.Report `json:"switchover,omitempty"`
	Error      string             `json:"error,omitempty"` // of applying it
}

func newZoneReport(action zone.Action, o zone.Outline) *zoneReport {
	r := &zoneReport{Zone: o.Zone, Action: action, LoseReplica: o.LoseReplica, DeferMail: o.DeferMail, Unzoned: o.Unzoned, OtherZones: o.OtherZones}
	for _, step := range o.Steps {
		r.Servers = append(r.Servers, &zoneServer{Step: step})
	}
	return r
}

func (r *zoneReport) pending() []*zoneServer {
	return slices.DeleteFunc(slices.Clone(r.Servers), func(s *zoneServer) bool { return s.Action == "" || s.Blocked != "" })
}

// plan joins the plans of all servers. It includes blocked ones, so that adding --is-off does not count as a change.
// The overview comes last, where it stays on the screen.
func (r *zoneReport) plan(opts pairOptions) admin.Plan {
	whole := admin.Plan{Subject: "--zone " + r.Zone}
	if opts.failover.Rejoin {
		whole.Subject += " --rejoin"
	}

	var paragraphs []string
	overview := "Zone " + r.Zone + ":"
	for _, s := range r.Servers {
		overview += "\n  " + s.Server + ": " + s.intent()

		var part admin.Plan
		switch {
		case s.Failover != nil:
			part = failoverPlan(string(s.Action), opts.failover, *s.Failover)
		case s.Switchover != nil:
			part = switchoverPlan(*s.Switchover)
		default:
			continue
		}
		paragraphs = append(paragraphs, strings.ReplaceAll(s.Server+":\n"+part.Summary, "\n", "\n  "))
		whole.Changes = append(whole.Changes, part.Changes...)
		whole.Fingerprint += part.Fingerprint + "\n"
	}

	notes := append([]string{overview}, r.consequences()...)
	if r.Action == zone.FailOver && !opts.failover.IsOff {
		notes = append(notes, "If the cluster cannot power these servers off, make sure that all of them are off, and add --is-off.")
	}
	whole.Summary = strings.Join(append(paragraphs, strings.Join(notes, "\n")), "\n\n")
	return whole
}

// consequences are the lines about servers outside the zone.
func (r *zoneReport) consequences() (lines []string) {
	if len(r.OtherZones) > 0 {
		lines = append(lines, "Other zones with backends: "+strings.Join(r.OtherZones, ", "))
	}
	if len(r.Unzoned) > 0 {
		lines = append(lines, fmt.Sprintf("In no zone, and assumed to be outside %s: %s", r.Zone, strings.Join(r.Unzoned, ", ")))
	}
	for _, server := range r.Unzoned {
		lines = append(lines, "  if it is inside: "+admin.Suggest("backend set", server, "--zone", admin.ShellWord(r.Zone)))
	}
	if len(r.LoseReplica) > 0 {
		lines = append(lines, fmt.Sprintf("Without a replica while %s is off: %s", r.Zone, strings.Join(r.LoseReplica, ", ")))
	}
	if len(r.DeferMail) > 0 {
		lines = append(lines, fmt.Sprintf("WARNING: pairs with sync require defer all mail while %s is off. To accept mail with only one copy:", r.Zone))
	}
	for _, server := range r.DeferMail {
		lines = append(lines, "  "+syncrep.RelaxCommand(mbox.Server(server)))
	}
	return lines
}

// intent is a server's line in the plan.
func (s *zoneServer) intent() string {
	switch {
	case s.Blocked != "":
		return "BLOCKED: " + strings.ReplaceAll(s.Blocked, "\n", "; ")
	case s.Action == zone.FailOver && s.Failover.Missing > 0:
		return fmt.Sprintf("fails over to %s, which lacks %s", s.Failover.Replica, admin.Count(s.Failover.Missing, "mailbox"))
	case s.Action == zone.FailOver:
		return "fails over to " + s.Failover.Replica
	case s.Action == zone.SwitchOver && s.Backend != s.Server:
		return "gets its users back from " + s.Backend
	case s.Action == zone.SwitchOver:
		return "switches over to " + s.Switchover.Replica
	case s.Action == zone.Return:
		return "returns"
	}
	return "nothing to do: " + s.Note
}

// outcome is a server's line in the result.
func (s *zoneServer) outcome() string {
	switch {
	case s.Action == "" || s.Blocked != "":
		return s.intent()
	case s.Error != "":
		return "INCOMPLETE: " + strings.ReplaceAll(s.Error, "\n", "; ")
	case s.Failover != nil:
		return describeJob(s.Failover.Job)
	}
	return describeSwitchover(s.Switchover.Status)
}

func (r *zoneReport) table() output.Table {
	t := output.Table{Head: []string{"SERVER", "RESULT"}, Foot: strings.Join(r.consequences(), "\n")}
	for _, s := range r.Servers {
		t.Row(s.Server, s.outcome())
	}
	return t
}

// verdict returns an error unless every server has what it needs.
func (r *zoneReport) verdict() error {
	var left []string
	for _, s := range r.Servers {
		if s.Blocked != "" || s.Error != "" {
			left = append(left, s.Server)
		}
	}

	if len(left) == 0 {
		return nil
	}
	return fmt.Errorf("not complete for %s: correct the cause, then repeat the command to continue", strings.Join(left, ", "))
}
