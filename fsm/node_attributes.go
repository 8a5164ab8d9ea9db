package fsm

import "maps"

// Attributes that a node registers about itself, from Version6 on.
const (
	attributeZone       = "zone"
	attributeAddressing = "addressing"
)

// Zone returns the failure domain that a node last registered, or "".
func (n Node) Zone() string { return n.Attributes[attributeZone] }

// InZone returns the record with another zone, or with none for "".
func (n Node) InZone(zone string) Node { return n.withAttribute(attributeZone, zone) }

// Addressing returns the encoded settings by which a node maps mail addresses to mailboxes, or "".
func (n Node) Addressing() string { return n.Attributes[attributeAddressing] }

// WithAddressing returns the record with other such settings, or with none for "".
func (n Node) WithAddressing(settings string) Node {
	return n.withAttribute(attributeAddressing, settings)
}

func (n Node) withAttribute(key, value string) Node {
	attributes := make(map[string]string) // the old map is shared with views
	maps.Copy(attributes, n.Attributes)
	attributes[key] = value
	if value == "" {
		delete(attributes, key)
	}

	n.Attributes = attributes
	return n
}
