package admin

// The values of BackendStatus.Spool.
const (
	SpoolClosed  = "closed"  // no mailbox opens
	SpoolFull    = "full"    // no partition stores mail
	SpoolPartial = "partial" // other partitions work, or may work
)

// explainSpool corrects the wording of an outage for a fault of the spool. That is the backend's own, even if only some
// frontends have met it.
func (b Backend) explainSpool(h *BackendHealth, users string) {
	failure := h.Worst.Failure
	h.What, h.Case, h.Steps = "is "+VerdictFailing, "spool-"+failure.Spool, []Step{Do(failure.Hint)}

	switch {
	case b.Users == 0:
	case failure.Spool == SpoolClosed:
		h.Impact = users + " cannot read mail, and their new mail is deferred."
	case failure.Spool == SpoolFull:
		h.Impact = "New mail for " + users + " is deferred."
	default:
		h.Impact = "New mail for up to " + users + " is deferred."
	}
}
