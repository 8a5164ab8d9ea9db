package process

import (
	"strings"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/mupdateline"
)

func TestZonesAndTieBreaker(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Args: []string{"--demo-backends", "1", "--set", "c2/cluster.tie_breaker=true",
		"--mupdate-backend", "b1:labpass=b1",
		"--set", "c1/node.zone=north", "--set", "c2/node.zone=far", "--set", "c3/node.zone=North", "--set", "f1/node.zone=south"}})
	const backend = "b1"
	writer, err := mupdateline.Login(c.Addr("c1", "mupdate"), "cyrus", "labpass")
	failOn(t, err)
	_, err = writer.Do("ACTIVATE", "user.jane", backend+"!default", "jane\tlrs\t")
	writer.Close()
	failOn(t, err)

	c.AwaitOutput(t, "c1", "doctor", "north: holds 2 of 3 voters", "south: holds all frontends", "no zone is known for "+backend)
	c.AwaitOutput(t, "c1", "backend set "+backend+" --zone a/b", "is not a zone name")
	c.AwaitOutput(t, "c1", "backend set "+backend+" --zone South", "south")
	c.AwaitOutput(t, "c1", "backend list", "ZONE", "south")
	c.AwaitOutput(t, "c1", "node list", "ZONE", "tie-breakers: c2")
	c.AwaitOutput(t, "f1", "status", "north: its loss would cost the quorum", "far: its loss would cost only redundancy",
		"south: its loss would cost all frontends; "+backend+" (no replica)")

	// The tie-breaker hands back leadership that it was given.
	c.AwaitOutput(t, "c1", "cluster transfer c2", "leadership was transferred")
	c.AwaitOutput(t, "c1", "events", "because it is a tie-breaker")
	failOn(t, c.AwaitOtherLeader(t.Context(), "c2"))

	// The zones of dead nodes stay known.
	failOn(t, c.Kill("c3"))
	failOn(t, c.Kill("f1"))
	text := c.AwaitOutput(t, "c2", "status", "the leader is c1", "far: its loss would cost the quorum", "south: its loss would cost all frontends")
	if strings.Contains(text, "in no zone") {
		t.Errorf("a zone was forgotten:\n%s", text)
	}

	// The tie-breaker is the successor if there is no other.
	c.AwaitOutput(t, "c1", "cluster transfer", "leadership was transferred")
}
