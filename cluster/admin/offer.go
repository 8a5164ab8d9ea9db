package admin

import "strings"

// Offer is a way to end an outage without repairing the server.
type Offer struct {
	Advice  string `json:"advice"`  // leads up to the command
	Command string `json:"command"` // only shows a plan
}

func (o Offer) String() string { return o.Advice + ": " + o.Command }

// OfferFailover puts a failover before the finding's advice on the repair.
func (f *Finding) OfferFailover(o Offer) {
	f.Failover = o
	f.Next = o.String() + "; or repair it: " + f.Next
}

// Choices splits Next into its alternatives.
func (f Finding) Choices() []string {
	if repair, offered := strings.CutPrefix(f.Next, f.Failover.String()+"; "); offered {
		return []string{f.Failover.String(), repair}
	}
	if f.Next == "" {
		return nil
	}
	return []string{f.Next}
}
