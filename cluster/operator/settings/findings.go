package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
)

// variant is a value and the nodes that have it.
type variant struct {
	value
	nodes []string
}

// findings returns at most one finding for each key: an advisory difference only if there is no other.
func findings(all []value, private twiceBlinded) (list []admin.Finding) {
	for _, advisory := range []bool{false, true} {
		seen := map[string]bool{}
		for _, v := range all {
			if v.Advisory != advisory || seen[v.Key] || reports(list, v.Key) {
				continue
			}
			seen[v.Key] = true
			if found := variants(v, all, private); len(found) > 1 {
				list = append(list, describe(found))
			}
		}
	}
	return list
}

func reports(list []admin.Finding, key string) bool {
	return slices.ContainsFunc(list, func(f admin.Finding) bool { return f.Subject == key })
}

// variants groups the nodes by their value of a key, the most common first.
func variants(key value, all []value, private twiceBlinded) (list []variant) {
	for _, v := range all {
		if !v.sameKey(key) || !private.canCompare(v) {
			continue
		}
		i := slices.IndexFunc(list, func(known variant) bool { return private.equal(known.value, v) })
		if i < 0 {
			i, list = len(list), append(list, variant{value: v})
		}
		list[i].nodes = append(list[i].nodes, v.Node)
	}
	slices.SortStableFunc(list, func(a, b variant) int { return len(b.nodes) - len(a.nodes) })
	return list
}

func describe(list []variant) admin.Finding {
	var parts []string
	for i, v := range list {
		text := cmp.Or(v.Text, fmt.Sprintf("version %d", i+1))
		parts = append(parts, fmt.Sprintf("%.200s on %s", text, strings.Join(v.nodes, ", ")))
	}

	action := "correct it where it is wrong"
	if list[0].Key == "users.file" {
		action = "copy that file, usually /etc/murder/users, from the frontend that has the latest changes to the others"
	}

	f := admin.Finding{Level: admin.LevelProblem, Kind: "settings", Subject: list[0].Key,
		Detail: "differs between nodes: " + strings.Join(parts, "; "),
		Diagnosis: admin.Diagnose("differs", list[0].Key+" differs between nodes",
			admin.Do(action).See("docs/guides/configuration.md#differs-between-nodes"))}
	if list[0].Advisory {
		f.Level = admin.LevelNotice
		f.Advise(admin.When("unless this is intended", f.Steps)...)
	}
	return f
}
