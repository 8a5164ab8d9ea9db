package cutover

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// levelGood marks a check that has passed.
const levelGood = "good"

// Blocked reports whether any result forbids the step.
func Blocked(found []admin.Obstacle) bool {
	return slices.ContainsFunc(found, func(o admin.Obstacle) bool { return o.Level != admin.ObstacleNote && o.Level != levelGood })
}

// PlanStep asks what a change of phase would do. A cluster that lacks a coordinator takes over only from a master that is dead.
func PlanStep(ctx context.Context, client *admin.Client, do string, req admin.MigrationRequest) (admin.MigrationAnswer, error) {
	a, err := admin.MigrationStep(do).Call(ctx, client, req)
	if err != nil || a.Applied || do != admin.MigrateTakeover || req.OldIsGone {
		return a, err
	}
	status, err := client.Status(ctx)
	if o := checkVoters(status); o.Level != levelGood {
		a.Obstacles = append(a.Obstacles, o)
	}
	return a, err
}

func good(subject, format string, args ...any) admin.Obstacle {
	return admin.Obstacle{Level: levelGood, Subject: subject, Detail: fmt.Sprintf(format, args...)}
}

// CheckNextStep asks what the next change of phase would meet.
func CheckNextStep(ctx context.Context, client *admin.Client, s admin.MigrationStatus) (found []admin.Obstacle, err error) {
	next := map[string]string{admin.PhaseNone: admin.MigrateFollow, admin.PhaseFollow: admin.MigrateTakeover, admin.PhaseLead: admin.MigrateFinalize}[s.Phase]
	if next == "" {
		return []admin.Obstacle{good("", "the migration is finished")}, nil
	}
	a, err := admin.MigrationStep(next).Call(ctx, client, admin.MigrationRequest{})
	if err != nil {
		return nil, err
	}
	found = a.Obstacles
	if s.Problem != "" && s.Phase == admin.PhaseLead { // which does not stand against the end
		found = append(found, admin.Obstacle{Level: admin.ObstacleNote, Subject: s.Master, Detail: s.Problem, Next: "murderctl doctor"})
	} else if s.Stream == admin.StreamFollowing {
		found = append(found, good(s.Master, "the stream is complete, %.1f s behind", s.Late.Seconds()))
	}
	status, err := client.Status(ctx)
	if err != nil {
		return nil, err
	}
	return append(found, checkVoters(status), good("", "this is the check for: murderctl migrate %s", next)), nil
}

func checkVoters(s admin.Status) admin.Obstacle {
	switch {
	case s.VotersUp < s.Voters:
		return admin.Obstacle{Level: admin.ObstacleWait, Detail: fmt.Sprintf("%d of %d coordinators respond", s.VotersUp, s.Voters), Next: "murderctl node list"}
	case s.Voters < 3:
		return admin.Obstacle{Level: admin.ObstacleNote, Detail: fmt.Sprintf("%d coordinators vote, so no failure is tolerated; three tolerate one", s.Voters)}
	}
	return good("", "%d coordinators vote", s.Voters)
}

// CheckDifferences turns a comparison of both maps into results.
func CheckDifferences(d admin.MigrationDifferences) []admin.Obstacle {
	if d.Differ == 0 {
		return []admin.Obstacle{good("", "0 records differ (%d without a partition there)", d.Partition)}
	}
	var found []admin.Obstacle
	place := func(m *admin.Mailbox) string {
		if m == nil {
			return "absent"
		}
		return m.State + " at " + m.Location
	}
	for _, e := range d.Examples {
		what := fmt.Sprintf("%s here, %s there", place(e.Here), place(e.Old))
		if e.Here != nil && e.Old != nil && e.Here.State == e.Old.State && e.Here.Server == e.Old.Server {
			what = "the ACLs differ"
		}
		found = append(found, admin.Obstacle{Level: admin.ObstacleStop, Subject: e.Name, Detail: what, Next: admin.Suggest("mailbox history", e.Name)})
	}
	if rest := d.Differ - len(d.Examples); rest > 0 {
		found = append(found, admin.Obstacle{Level: admin.ObstacleStop, Detail: fmt.Sprintf("%d more records differ", rest)})
	}
	return found
}

// MayPush refuses ctl_mboxlist -m while the map may be behind the old master's.
func MayPush(ctx context.Context, client *admin.Client) (warning string, err error) {
	s, err := admin.GetMigration.Do(ctx, client)
	switch {
	case err != nil:
		warning = "it is not known whether a migration is in progress: " + err.Error()
	case s.Phase == admin.PhaseFollow:
		return "", &admin.Error{Code: http.StatusConflict, Message: "the old MUPDATE master is authoritative and this map may lag behind it: a backend would remove mailboxes that are missing here",
			Hint: "murderctl migrate check --exec shows what each backend would change"}
	case s.Phase == admin.PhaseLead:
		warning = "a Cyrus Murder is being migrated. Backends whose mupdate_server is still the old master push to it: first run murderctl migrate check --exec"
	}
	return warning, nil
}

// BackendNote says what an operator should know about a backend during a migration, if anything.
func BackendNote(b admin.MigrationBackend, now time.Time) string {
	switch {
	case b.SignOnProblem != "":
		return b.SignOnProblem
	case len(b.Names) > 0:
		return "refused: " + strings.Join(b.Names, ", ")
	case b.Direct.Count == 0 || now.Sub(b.Direct.Last) >= time.Hour:
		return ""
	case b.Through.Last.After(b.Direct.Last):
		return "wrote to the old master before it was switched to this cluster, or in a session that has been open since then"
	}
	return "still writes to the old master: check its mupdate_server, its redirect rule and sessions opened before the switch"
}
