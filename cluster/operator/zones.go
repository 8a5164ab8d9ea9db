package operator

import (
	"slices"

	"murder/cluster/admin"
)

// zones reports a layout that cannot survive the loss of a zone; a node that is down has its own finding. These are notices,
// because a site with two rooms cannot avoid all of them, and doctor would never pass there.
func (f *finder) zones(s admin.Status) {
	voters, frontends := make(map[string]int), make(map[string]int)
	for _, n := range s.Nodes {
		if n.Suffrage == "voter" {
			voters[n.Zone]++
		}
		if n.ServesMail() {
			frontends[n.Zone]++
		}
	}

	for _, z := range s.Zones {
		if voters[z.Name] > 0 && s.Voters-voters[z.Name] < s.Quorum {
			f.notice("zone", z.Name,
				admin.Diagnose("holds-quorum", "Zone "+z.Name+" is a single point of failure",
					admin.Do("spread the voters over three zones").See("docs/guides/zones.md")),
				"holds %d of %d voters: its loss would cost the quorum", voters[z.Name], s.Voters)
		}
		if frontends[z.Name] > 0 && len(frontends) == 1 {
			f.notice("zone", z.Name,
				admin.Diagnose("holds-frontends", "Zone "+z.Name+" is a single point of failure",
					admin.Do("add a frontend in another zone")),
				"holds all frontends: its loss would stop logins and deliveries")
		}
		if len(z.LosesPairs) > 0 {
			f.notice("zone", z.Name,
				admin.Diagnose("holds-pair", "Zone "+z.Name+" is a single point of failure",
					admin.Do("keep each replica in another zone than its backend").See("docs/guides/replicas.md")),
				"holds both servers of a pair: after its loss, %s could not fail over", admin.Few(z.LosesPairs))
		}
	}

	if len(s.Unzoned) > 0 {
		f.notice("zone", "",
			admin.Diagnose("unset", "Some hosts have no zone", zoneSteps(s)...),
			"no zone is known for %s: the loss of a zone may cost more than status shows", admin.Few(s.Unzoned))
	}
}

func zoneSteps(s admin.Status) (steps []admin.Step) {
	for _, host := range s.Unzoned[:min(len(s.Unzoned), 4)] { // the most that admin.Few names
		step := admin.Run(admin.Suggest("backend set", host, "--zone ZONE"))
		if m, isNode := s.Member(host); isNode && m.Zone == "" {
			step = admin.Do("set node.zone, and restart murderd").On(host)
		}
		steps = append(steps, step)
	}
	return steps
}

// lostZones advises one failover for a zone in which nothing responds, if found offers one for any of its backends.
func (s site) lostZones(found []admin.Finding) (list []admin.Finding) {
	down, offered := make(map[string]bool), make(map[string]bool)
	for _, f := range found {
		if f.Outage {
			down[f.Subject], offered[f.Subject] = f.Verdict == admin.VerdictDown, f.Failover.Command != ""
		}
	}

	for _, z := range s.Zones {
		mayRun := slices.ContainsFunc(s.Nodes, func(m admin.NodeStatus) bool { return m.Zone == z.Name && m.Error == "" }) ||
			slices.ContainsFunc(z.Backends, func(name string) bool { return !down[name] && !slices.Contains(s.fenced, name) })
		helps := slices.ContainsFunc(z.FailOver, func(name string) bool { return offered[name] })
		if mayRun || !helps || len(z.Nodes)+len(z.Backends) == 1 {
			continue
		}
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "zone-down", Subject: z.Name, Urgency: admin.UrgencyNow,
			Detail: "no node or backend in this zone responds: see docs/runbooks/data-centre.md",
			Diagnosis: admin.Diagnose(admin.VerdictDown, "Zone "+z.Name+" does not respond",
				admin.Do("the zone may only be disconnected, so first power its servers off"),
				admin.Do("run on a coordinator").
					Run("murderctl backend fail-over --zone "+admin.ShellWord(z.Name)+" --is-off"))})
	}
	return list
}
