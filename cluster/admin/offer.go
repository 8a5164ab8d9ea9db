package admin

// Offer is a way to end an outage without repairing the server.
type Offer struct {
	Advice  string `json:"advice"`  // leads up to the command
	Command string `json:"command"` // only shows a plan
}

// OfferFailover puts a failover before the finding's advice on the repair.
func (f *Finding) OfferFailover(o Offer) {
	f.Failover = o
	steps := append([]Step{Do(o.Advice).Run(o.Command)}, f.Steps...)
	if len(steps) > 1 && steps[1].Condition == "" {
		steps[1].Condition = "or repair it"
	}
	f.Advise(steps...)
}
