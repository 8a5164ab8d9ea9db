package admin

import (
	"cmp"
	"slices"
	"time"
)

// The verdicts on a service of a backend.
const (
	VerdictUp            = "up"
	VerdictSlow          = "slow"    // it has worked, and now keeps new connections waiting
	VerdictFailing       = "failing" // it responds, but cannot store or open mail
	VerdictDown          = "down"
	VerdictMisconfigured = "misconfigured" // a setting, password or certificate makes it unusable
)

// Verdicts lists all verdicts.
var Verdicts = []string{VerdictUp, VerdictSlow, VerdictFailing, VerdictDown, VerdictMisconfigured}

// Verdict is that of the oldest failure at any frontend, or else slow or up. It is "" if no frontend has tried the service.
func (s ServiceHealth) Verdict() string {
	switch {
	case len(s.Failing) > 0:
		return s.Failure.Verdict
	case len(s.Slow) > 0:
		return VerdictSlow
	case s.Reached > 0:
		return VerdictUp
	}
	return ""
}

// verdict is that of the first service that is not up, beginning with the worst.
func (h BackendHealth) verdict() string {
	if h.Failing() {
		return h.Worst.Verdict()
	}

	verdict := ""
	for _, s := range h.Services {
		if len(s.Slow) > 0 {
			return VerdictSlow
		}
		verdict = cmp.Or(verdict, s.Verdict())
	}
	return verdict
}

const slowAdvice = "check the load, reverse DNS lookups, and whether the service has reached its maxchild in cyrus.conf"

// failsAlone reports whether a service has kept failing while the same frontend reached IMAP or LMTP. When a whole server
// stops or returns, its services differ only until the next probe.
func (b Backend) failsAlone(failure BackendStatus) bool {
	const probeRound = 5 * time.Second
	return failure.LastAt.Sub(failure.Since) > probeRound && slices.ContainsFunc(b.Services, func(s BackendStatus) bool {
		essential := s.Service == "imap" || s.Service == "lmtp"
		return essential && s.Node == failure.Node && s.State == BackendUp && failure.LastAt.Sub(s.Since) > probeRound
	})
}

// slowFinding is the notice about a backend that works, but has a slow service.
func (b Backend) slowFinding(h BackendHealth) (f Finding, ok bool) {
	for _, s := range h.Services {
		if len(s.Slow) == 0 {
			continue
		}
		return Finding{Level: LevelNotice, Kind: "backend", Subject: b.Server, Since: s.delay.Since,
			Detail: "is slow for " + s.Name + ": " + BriefError(s.delay.LastError),
			Diagnosis: Diagnose(VerdictSlow, b.Server+" is slow for "+s.Name, Do(slowAdvice).On(b.Server),
				Run(Suggest("backend status", b.Server)))}, true
	}
	return f, false
}
