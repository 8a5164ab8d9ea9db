package fsm

import "maps"

const attributeZone = "zone"

// Zone returns the failure domain that a node last registered, or "".
func (n Node) Zone() string { return n.Attributes[attributeZone] }

// InZone returns the record with another zone, or with none for "".
func (n Node) InZone(zone string) Node {
	attributes := make(map[string]string) // the old map is shared with views
	maps.Copy(attributes, n.Attributes)
	attributes[attributeZone] = zone
	if zone == "" {
		delete(attributes, attributeZone)
	}

	n.Attributes = attributes
	return n
}

// gateZone drops a backend's zone before Version6, as a node of an earlier release does when it decodes the command.
func (m *Machine) gateZone(b Backend) Backend {
	if m.clusterVersion < Version6 {
		b.Zone = ""
	}
	return b
}
