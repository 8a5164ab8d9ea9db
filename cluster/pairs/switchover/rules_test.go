package switchover

import (
	"strings"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func TestRequestsDuringASwitchover(t *testing.T) {
	requests := [...]Request{{}, {Now: true}, {Cancel: true}, {Now: true, Cancel: true}}
	for name, c := range map[string]struct {
		facts openFacts
		want  [len(requests)]string
	}{
		"settling":  {facts: openFacts{settling: true}},
		"comparing": {},
		"switched":  {openFacts{switched: true}, [...]string{"", "", "already on b", "already on b"}},
	} {
		c.facts.From, c.facts.To = "a", "b"
		for i, req := range requests {
			for named, want := range map[mbox.Server]string{"a": c.want[i], "b": "has not finished"} {
				replaces := name == "settling" && named == "a" && req == Request{Now: true}
				if c.facts.replacedBy(named, req) != replaces {
					t.Errorf("%s, %+v for %s: want replacedBy to be %t", name, req, named, replaces)
				}
				err := c.facts.check(named, req)
				if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
					t.Errorf("%s, %+v for %s: got %v, want %q", name, req, named, err, want)
				}
			}
		}
	}
}

func TestOlderSeriesDoesNotBecomeTheReplica(t *testing.T) {
	for versions, refused := range map[[2]cyrusadmin.Version]bool{
		{{3, 6, 1}, {3, 10, 2}}:  true,
		{{3, 10, 2}, {3, 6, 1}}:  false,
		{{3, 10, 1}, {3, 10, 2}}: false,
		{{}, {3, 10, 2}}:         false,
		{{3, 6, 1}, {}}:          false,
	} {
		if err := checkSeries("a", "b", versions[0], versions[1]); (err != nil) != refused {
			t.Errorf("%v: got %v", versions, err)
		}
	}
}
