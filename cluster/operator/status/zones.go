package status

import (
	"maps"
	"slices"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// placedBackend is a backend with what decides the cost of its loss.
type placedBackend struct {
	name, zone   string
	holdsMail    bool
	replicaZones []string
}

// placedBackends returns the backends that are registered or in the map.
func placedBackends(v *fsm.View) (list []placedBackend) {
	replicaZones := make(map[mbox.Server][]string)
	for b := range v.RegisteredBackends {
		if b.ReplicaOf != "" && b.Fence == fsm.Unfenced {
			replicaZones[b.ReplicaOf] = append(replicaZones[b.ReplicaOf], b.Zone)
		}
	}

	for b := range v.RegisteredBackends {
		placed := placedBackend{name: string(b.Name), zone: b.Zone}
		if !b.Standby() {
			records, _ := v.Count(b.Name)
			placed.holdsMail, placed.replicaZones = records > 0, replicaZones[b.Name]
		}
		list = append(list, placed)
	}
	for c := range v.Servers {
		if _, registered := v.Backend(c.Server); !registered {
			list = append(list, placedBackend{name: string(c.Server)})
		}
	}
	return list
}

// zonesOf returns the zones by name, and the nodes and backends that are in none. Both are empty at a site without zones.
func zonesOf(s admin.Status, backends []placedBackend) (zones []admin.Zone, unzoned []string) {
	members := make(map[string][]string)
	for _, n := range s.Nodes {
		if n.Zone != "" || !n.TieBreaker { // a tie-breaker is at a site of its own
			members[n.Zone] = append(members[n.Zone], n.ID)
		}
	}
	for _, b := range backends {
		members[b.zone] = append(members[b.zone], b.name)
	}

	for _, name := range slices.Sorted(maps.Keys(members)) {
		if name == "" {
			continue
		}
		z := admin.Zone{Name: name}
		addNodes(&z, s)
		addBackends(&z, backends)
		zones = append(zones, z)
	}

	if len(zones) == 0 {
		return nil, nil
	}
	return zones, members[""]
}

func addNodes(z *admin.Zone, s admin.Status) {
	var hasVoter, hasFrontend, frontendLeft bool
	votersLeft := 0
	for _, n := range s.Nodes {
		switch {
		case n.Zone == z.Name:
			z.Nodes = append(z.Nodes, n.ID)
			hasVoter, hasFrontend = hasVoter || n.Suffrage == voter, hasFrontend || n.ServesMail()
		case n.Error == "":
			frontendLeft = frontendLeft || n.ServesMail() && !n.Draining
			if n.Suffrage == voter {
				votersLeft++
			}
		}
	}

	z.LosesQuorum, z.LosesFrontends = hasVoter && votersLeft < s.Quorum, hasFrontend && !frontendLeft
}

func addBackends(z *admin.Zone, backends []placedBackend) {
	for _, b := range backends {
		if b.zone != z.Name {
			continue
		}
		z.Backends = append(z.Backends, b.name)
		switch {
		case slices.ContainsFunc(b.replicaZones, func(zone string) bool { return zone != z.Name }):
			z.FailOver = append(z.FailOver, b.name)
		case len(b.replicaZones) > 0:
			z.LosesPairs = append(z.LosesPairs, b.name)
		case b.holdsMail:
			z.Unreplicated = append(z.Unreplicated, b.name)
		}
	}
}
