package status

import (
	"encoding/json"
	"fmt"

	"murder/cluster/admin"
)

const (
	maxReport     = 256 << 10
	omissionSpace = 1 << 10 // for the finding that counts the omitted ones
)

// fitReport returns a learner's status in a form that the admin API can pass on, or refuses it. Otherwise the whole
// status would fail, and murderctl reads that before it removes a node.
//
// Findings grow with the number of failing backends. Too many are cut, so that the node does not look unreachable.
func fitReport(s admin.NodeStatus) (admin.NodeStatus, error) {
	size, err := reportSize(s)
	if err != nil || size <= maxReport {
		return s, err
	}

	findings := s.Findings
	s.Findings = nil
	rest, err := reportSize(s)
	if err != nil {
		return s, err
	}
	space := maxReport - omissionSpace - rest
	if space < 0 {
		return s, fmt.Errorf("its status has %d bytes, and the limit is %d", size, maxReport)
	}

	kept, err := fitFindings(findings, space)
	s.Findings = append(kept, omission(len(findings)-len(kept)))
	return s, err
}

func reportSize(s admin.NodeStatus) (int, error) {
	encoded, err := json.Marshal(s) // package time decodes zone offsets that it does not encode
	if err != nil {
		return 0, fmt.Errorf("its status is invalid: %w", err)
	}
	return len(encoded), nil
}

// fitFindings returns the findings that fit in space bytes. Kinds and levels take turns, so that many failing backends
// do not hide one full disk.
func fitFindings(findings []admin.Finding, space int) (kept []admin.Finding, err error) {
	type group struct{ kind, level string }
	seen := make(map[group]int)
	var turns [][]int
	for i, f := range findings {
		g := group{f.Kind, f.Level}
		if seen[g] == len(turns) {
			turns = append(turns, nil)
		}
		turns[seen[g]] = append(turns[seen[g]], i)
		seen[g]++
	}

	for _, turn := range turns {
		for _, i := range turn {
			encoded, err := json.Marshal(findings[i])
			if err != nil {
				return nil, err
			}
			if size := len(encoded) + len(","); size <= space {
				kept, space = append(kept, findings[i]), space-size
			}
		}
	}
	return kept, nil
}

func omission(count int) admin.Finding {
	return admin.Finding{
		Level: admin.LevelNotice, Kind: "node", Detail: admin.Count(count, "finding") + " omitted",
		Diagnosis: admin.Diagnose("findings-omitted", "A node has more findings than other nodes show",
			admin.Do("list them all").Run("murderctl doctor").On(admin.Reporter)),
	}
}
