package admin

import (
	"context"
	"net/netip"
	"time"
)

// Phases of a migration from a Cyrus Murder.
const (
	PhaseNone   = ""       // there is none
	PhaseFollow = "follow" // the MUPDATE master of before decides, this cluster follows it
	PhaseLead   = "lead"   // this cluster decides, and keeps the master current
	PhaseFinal  = "final"  // the master is not asked any more
)

// Things to do to a migration.
const (
	MigrateFollow   = "follow"
	MigrateTakeover = "takeover"
	MigrateRollback = "rollback"
	MigrateFinalize = "finalize"
	MigrateAbort    = "abort"
)

// MigrationRequest asks for a change of phase.
type MigrationRequest struct {
	// Apply does it; without, the answer only says what would be done, and what stands against it. Index must then be
	// that of the plan: a phase that somebody else has changed since is left alone.
	Apply bool   `json:"apply,omitempty"`
	Index uint64 `json:"index,omitempty"`
	By    string `json:"by,omitempty"` // who, for the record
	// OldIsGone (takeover) and AcceptOld (rollback) are an operator's word about the master of before: it is dead for
	// good; its map counts as it is.
	OldIsGone bool `json:"old_is_gone,omitempty"`
	AcceptOld bool `json:"accept_old,omitempty"`
	// AllowShrink (follow, rollback) takes the master's map over although most of what this cluster holds is missing there.
	AllowShrink bool `json:"allow_shrink,omitempty"`
}

// Levels of an Obstacle.
const (
	ObstacleStop = "stop" // must be mended first
	ObstacleWait = "wait" // may pass by itself
	ObstacleNote = "note" // stands against nothing, but is worth to be read first
)

// Obstacle is what stands against a change of phase.
type Obstacle struct {
	Level   string `json:"level"`
	Subject string `json:"subject,omitempty"` // a backend, a frontend, a mailbox
	Detail  string `json:"detail"`
	Next    string `json:"next,omitempty"` // what to do about it
}

// MigrationAnswer says what was done, or would be.
type MigrationAnswer struct {
	Plan      []string        `json:"plan"`  // sentences
	Index     uint64          `json:"index"` // of the phase that the plan is about
	Obstacles []Obstacle      `json:"obstacles,omitempty"`
	Applied   bool            `json:"applied"`
	Held      time.Duration   `json:"held,omitempty"` // how long writes waited, in nanoseconds
	Status    MigrationStatus `json:"status"`         // afterwards
}

// MigrationStatus is where a migration stands. What only the leader knows is from the leader.
type MigrationStatus struct {
	Configured bool      `json:"configured"` // the leader's configuration names a master
	Phase      string    `json:"phase"`
	Since      time.Time `json:"since,omitzero"`
	By         string    `json:"by,omitempty"`
	Index      uint64    `json:"index,omitempty"` // of the phase; for MigrationRequest.Index
	Leader     string    `json:"leader,omitempty"`

	Master    string `json:"master,omitempty"`    // address of the master
	Software  string `json:"software,omitempty"`  // what it calls itself
	Mechanism string `json:"mechanism,omitempty"` // by which we signed on

	// Stream is one of the Stream constants, Problem why it is not following, and what to do.
	Stream     string        `json:"stream,omitempty"`
	Problem    string        `json:"problem,omitempty"`
	Late       time.Duration `json:"late,omitempty"` // how long the last change took from the master to here, in nanoseconds
	Reconnects uint64        `json:"reconnects,omitempty"`
	DumpRows   int           `json:"dump_rows,omitempty"` // of the last dump, so far
	DumpTook   time.Duration `json:"dump_took,omitempty"` // in nanoseconds
	Rows       int           `json:"rows"`                // here
	OldRows    int           `json:"old_rows,omitempty"`  // there, when the whole map came last

	Owed      int       `json:"owed"` // names that the master does not know yet as they are here
	OwedSince time.Time `json:"owed_since,omitzero"`

	Backends []MigrationBackend `json:"backends"`
	// Frontends are the Cyrus frontends that the configuration names.
	Frontends []MigrationFrontend `json:"frontends,omitempty"`
}

// MigrationFrontend is a Cyrus frontend that has followed the master of before.
type MigrationFrontend struct {
	Name    string `json:"name"`
	Follows bool   `json:"follows"`           // this cluster, at any node
	Problem string `json:"problem,omitempty"` // why that is not certain
}

// States of the stream from the master.
const (
	StreamConnecting = "connecting"
	StreamDump       = "dump" // the whole map is coming
	StreamFollowing  = "following"
	StreamBroken     = "broken"
)

// MigrationBackend is how one backend takes part, counted since the leader leads.
type MigrationBackend struct {
	Server  string   `json:"server"`
	Through Activity `json:"through"` // writes that came through this cluster
	Direct  Activity `json:"direct"`  // writes that it sent to the master itself
	// Refused are writes that the master took and our rules would have refused, or did; Names has the last of them.
	Refused Activity `json:"refused"`
	Names   []string `json:"names,omitempty"`
	// SignOn is the mechanism by which it has signed on here last, SignOnProblem why it does not come so far.
	SignOn        string `json:"sign_on,omitempty"`
	SignOnProblem string `json:"sign_on_problem,omitempty"`
}

// SignOn is how MUPDATE clients at one address have signed on lately at one node. Clocks of nodes may differ, so moments
// are told by how long they are ago, in nanoseconds.
type SignOn struct {
	Peer      netip.Addr    `json:"peer"`
	Servers   []string      `json:"servers,omitempty"` // that speak from there
	Mechanism string        `json:"mechanism,omitempty"`
	Signed    time.Duration `json:"signed,omitempty"`
	Failures  int           `json:"failures,omitempty"` // since then
	Failed    time.Duration `json:"failed,omitempty"`   // the last of them
	Reason    string        `json:"reason,omitempty"`
}

// Activity is how often something happened, and when last.
type Activity struct {
	Count uint64    `json:"count"`
	Last  time.Time `json:"last,omitzero"`
}

// MigrationDifferences compares the master's map with ours, row by row.
type MigrationDifferences struct {
	Rows      int `json:"rows"`      // here
	OldRows   int `json:"old_rows"`  // there
	Partition int `json:"partition"` // differ only by a partition that the master has lost: no difference
	Differ    int `json:"differ"`
	// Examples has the first of them.
	Examples []MigrationDifference `json:"examples,omitempty"`
}

// MigrationDifference is a name that the two maps disagree about.
type MigrationDifference struct {
	Name string   `json:"name"`
	Here *Mailbox `json:"here,omitempty"`
	Old  *Mailbox `json:"old,omitempty"`
}

// Migrator is what the handler needs of a node for migrations.
type Migrator interface {
	Migration(context.Context) (MigrationStatus, error)
	Migrate(ctx context.Context, do string, req MigrationRequest) (MigrationAnswer, error)
	MigrationDifferences(context.Context) (MigrationDifferences, error)
}

// migrateLimit is for what waits until the master has been given all that it is owed.
const migrateLimit = time.Hour

// The endpoints that read the state of a migration.
var (
	GetMigration = Endpoint[None, MigrationStatus]{Method: "GET", Path: "/v1/migration", Access: AccessRead, Timeout: migrateLimit,
		Summary: "Describe the state of the migration."}
	CompareMaps = Endpoint[None, MigrationDifferences]{Method: "GET", Path: "/v1/migration/differences", Access: AccessAdmin, Timeout: migrateLimit,
		Summary: "Compare the map with the old master's. Writes at the old master wait meanwhile."}
)

var migrationSteps = map[string]string{
	MigrateFollow:   "Plan or start following the old master.",
	MigrateTakeover: "Plan or apply the takeover: this cluster becomes authoritative.",
	MigrateRollback: "Plan or apply a rollback: the old master becomes authoritative again.",
	MigrateFinalize: "Plan or apply the end of the migration: the old master is no longer updated.",
	MigrateAbort:    "Plan or apply the cancellation of the migration.",
}

// MigrationStep returns the endpoint for one of the Migrate constants. A step may take long while much is owed to the master;
// GetMigration shows its progress.
func MigrationStep(do string) Endpoint[MigrationRequest, MigrationAnswer] {
	return Endpoint[MigrationRequest, MigrationAnswer]{Method: "POST", Path: "/v1/migration/" + do, Access: AccessAdmin, Timeout: migrateLimit,
		Summary: migrationSteps[do], Subject: "migration step " + do, Event: "applied"}
}

// MigrationRoutes are the routes of a migration from a Cyrus Murder.
func MigrationRoutes(m Migrator) []Route {
	routes := []Route{
		GetMigration.Handle(func(ctx context.Context, _ None) (MigrationStatus, error) { return m.Migration(ctx) }),
		CompareMaps.Handle(func(ctx context.Context, _ None) (MigrationDifferences, error) { return m.MigrationDifferences(ctx) }),
	}
	for do := range migrationSteps {
		routes = append(routes, MigrationStep(do).Handle(func(ctx context.Context, req MigrationRequest) (MigrationAnswer, error) {
			OnlyPlans(ctx, !req.Apply) // the plan of a step that was taken earlier also says "applied"
			return m.Migrate(ctx, do, req)
		}))
	}
	return routes
}
