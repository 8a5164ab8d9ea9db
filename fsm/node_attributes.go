package fsm

import (
	"cmp"
	"maps"
	"strconv"
)

// Attributes that a node registers about itself, from Version6 on.
const (
	attributeZone       = "zone"
	attributeAddressing = "addressing"
)

// AttributeAdmission is the log index at which a node has joined, from Version6 on.
const AttributeAdmission = "admission"

// Admission returns the lowest admission number that a certificate for this node's ID must have.
func (n Node) Admission() uint64 {
	number, _ := strconv.ParseUint(cmp.Or(n.Attributes[AttributeAdmission], "0"), 10, 64)
	return number
}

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
