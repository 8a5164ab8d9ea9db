package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The states of a BackendStatus and of a BackendHealth.
const (
	BackendUp            = "up"
	BackendDown          = "down"
	BackendRefused       = "refused"       // it refuses the frontends' login
	BackendUnusable      = "unusable"      // it responds, but logins fail otherwise
	BackendMisconfigured = "misconfigured" // a check has found a setting that makes it unusable
	BackendFenced        = "fenced"
	BackendAbsent        = "absent"   // of a service only: the backend does not seem to run it
	BackendDegraded      = "degraded" // of a backend only: some frontends fail, or a service other than IMAP and LMTP
	BackendUnknown       = "unknown"  // of a backend only: no frontend has tried it
)

// backendServices are in the order in which users miss them. loss completes "2 users ...".
var backendServices = []struct{ key, name, loss string }{
	{"imap", "IMAP", "cannot read mail"},
	{"lmtp", "LMTP", "cannot receive mail"},
	{"pop3", "POP3", "cannot read mail with POP3"},
	{"sieve", "ManageSieve", "cannot edit filters"},
	{"http", "HTTP", "cannot use calendars, contacts or JMAP"},
	{"nntp", "NNTP", "cannot read news"},
}

// ServiceHealth joins what the frontends know about one service of a backend.
type ServiceHealth struct {
	Service, Name string        // "sieve", "ManageSieve"
	Reached       int           // by this many frontends
	Failing       []string      // the other frontends that have tried
	Failure       BackendStatus // the oldest
	Slow          []string      // those among Reached that it keeps waiting
	delay         BackendStatus // of one of them
	loss          string
}

// Out reports whether no frontend can use the service.
func (s ServiceHealth) Out() bool { return s.Reached == 0 && len(s.Failing) > 0 }

// Tried is the number of frontends that have used the service, or tried to.
func (s ServiceHealth) Tried() int { return s.Reached + len(s.Failing) }

// BackendHealth is the verdict on a backend. Every command, page and event takes it from Backend.Health.
type BackendHealth struct {
	State    string
	Verdict  string // "" if it is fenced, or no frontend has tried it
	Since    time.Time
	Services []ServiceHealth // IMAP and LMTP first
	// Worst is the failing service that users miss most, or IMAP if all work.
	Worst ServiceHealth

	// The rest is empty unless Failing.
	What    string // continues the backend's name: "is down"
	Cause   string
	Impact  string // one sentence
	Case    string // the finding's verdict
	Steps   []Step
	Urgency string
}

// Failing reports whether some frontend cannot use some service.
func (h BackendHealth) Failing() bool { return len(h.Worst.Failing) > 0 }

// Out reports whether reading or delivering mail fails at every frontend.
func (h BackendHealth) Out() bool { return h.Services[0].Out() || h.Services[1].Out() }

// Service returns one of Services.
func (h BackendHealth) Service(name string) ServiceHealth {
	return h.Services[slices.IndexFunc(h.Services, func(s ServiceHealth) bool { return s.Service == name })]
}

// Health derives the verdict from what the frontends report.
func (b Backend) Health() BackendHealth {
	var h BackendHealth
	tried := 0
	for _, kind := range backendServices {
		s := b.serviceHealth(kind.key)
		s.Name, s.loss, tried = kind.name, kind.loss, tried+s.Tried()
		h.Services = append(h.Services, s)
	}
	worst := slices.IndexFunc(h.Services[:2], ServiceHealth.Out)
	if worst < 0 {
		worst = max(0, slices.IndexFunc(h.Services, func(s ServiceHealth) bool { return len(s.Failing) > 0 }))
	}
	h.Worst = h.Services[worst]
	h.Verdict = h.verdict()
	switch {
	case b.Fenced:
		h.State = BackendFenced
	case h.Failing():
		b.explain(&h)
	case tried == 0:
		h.State = BackendUnknown
	default:
		h.State = BackendUp
		for _, s := range b.Services {
			if s.Service == "imap" && (h.Since.IsZero() || s.Since.Before(h.Since)) {
				h.Since = s.Since
			}
		}
	}
	return h
}

func (b Backend) serviceHealth(service string) ServiceHealth {
	h := ServiceHealth{Service: service}
	for _, s := range b.Services {
		switch {
		case b.Fenced || s.Service != service || s.State == BackendAbsent || s.State == BackendFenced:
		case s.Verdict == VerdictUp:
			h.Reached++
		case s.Verdict == VerdictSlow && s.State == BackendUp: // otherwise logins time out
			h.Reached++
			h.Slow, h.delay = append(h.Slow, s.Node), s
		default:
			if h.Failing = append(h.Failing, s.Node); len(h.Failing) == 1 || s.Since.Before(h.Failure.Since) {
				h.Failure = s
			}
		}
	}
	return h
}

// explain words an outage.
func (b Backend) explain(h *BackendHealth) {
	worst, failure, imap, lmtp := h.Worst, h.Worst.Failure, h.Services[0], h.Services[1]
	h.State, h.Since, h.Cause, h.Urgency = BackendDegraded, failure.Since, BriefError(failure.LastError), UrgencyNow
	if h.Out() {
		h.State = failure.State
	}
	switch {
	case !worst.Out():
		h.Case, h.What = "partly-failing", fmt.Sprintf("fails for %s from %s", worst.Name, Few(worst.Failing))
	case failure.State == BackendRefused:
		h.Case, h.What = "login-refused", "refuses the frontends' login for "+worst.Name
	case failure.State != BackendDown:
		h.Case, h.What = failure.Verdict, "is "+failure.Verdict
	case imap.Out() && lmtp.Reached == 0:
		h.Case, h.What = VerdictDown, "is down"
	default:
		h.Case, h.What = "service-down", "is down for "+worst.Name
	}

	users := Number(b.Users) + " users"
	if b.Users == 1 {
		users = "1 user"
	}
	switch {
	case b.Mailboxes == 0 && b.ReplicaOf != "" && h.Out():
		h.Urgency, h.Impact = UrgencyToday, b.ReplicaOf+" has no working replica, and its new mail may have no second copy."
	case b.Mailboxes == 0 && b.ReplicaOf != "":
		h.Urgency, h.Impact = UrgencyToday, "The users of "+b.ReplicaOf+" would notice that after a failover."
	case b.Mailboxes == 0:
		h.Urgency, h.Impact = UrgencyToday, "No mailbox is served from it."
	case b.Users == 0:
		h.Impact = "It has no inboxes, but " + Count(b.Mailboxes, "other mailbox") + "."
	case !worst.Out():
		h.Impact = fmt.Sprintf("%s %s through %s.", users, worst.loss, Few(worst.Failing))
	case imap.Out() && lmtp.Out():
		h.Impact = users + " cannot read mail, and their new mail is deferred."
	case lmtp.Out():
		h.Impact = "New mail for " + users + " is deferred."
	default:
		h.Impact = users + " " + worst.loss + "."
	}

	h.Steps = []Step{b.repairStep(h)}
	if failure.Spool != "" {
		b.explainSpool(h, users)
	}
	if h.UnknownServer() {
		h.What, h.Cause = "is an unknown server", "it is neither registered nor configured, so it gets no password"
		h.Case, h.Steps = "unknown-server", UnknownServerSteps(b.Server)
		if !worst.Out() {
			h.What += " to " + Few(worst.Failing)
		}
	}
	if advice := FilesAdvice(failure.LastError); advice != "" {
		h.What = "cannot be reached from " + failure.Node + ", which is out of file descriptors"
		h.Case, h.Steps = "open-files", []Step{Do(advice).On(failure.Node)}
	}

	check := "backend check"
	if failure.State == BackendDown {
		check = "backend status"
	}
	h.Steps = append(h.Steps, Run(Suggest(check, b.Server)))
}

// Finding returns the one finding about a backend's outage, if it has one.
func (b Backend) Finding() (f Finding, ok bool) {
	h := b.Health()
	if !h.Failing() {
		return b.slowFinding(h)
	}

	if b.ReplicaOf != "" && b.Mailboxes == 0 && h.State == BackendDown {
		h.Steps = append(h.Steps, When(IfLost, NewReplicaSteps(b.Server, b.ReplicaOf))...)
	}
	return Finding{Level: LevelProblem, Kind: "backend", Subject: b.Server, Urgency: h.Urgency, Since: h.Since,
		Detail: h.What + ": " + h.Cause, Impact: h.Impact, Users: b.Users, Mailboxes: b.Mailboxes, Outage: h.Out(),
		Diagnosis: Diagnose(h.Case, b.Server+" "+h.What, h.Steps...)}, true
}

// Findings returns the Finding of each backend that has one.
func (l BackendList) Findings() (list []Finding) {
	for _, b := range l.Backends {
		f, ok := b.Finding()
		if !ok {
			continue
		}
		if l.Only != "" { // it may be this node that is cut off
			f.Detail += " (as seen from " + l.Only + " alone)"
		}
		list = append(list, f)
	}
	return list
}

// Drained reports whether an operator has stopped the placement of new users on the backend.
func (b Backend) Drained() bool {
	return slices.ContainsFunc(b.Settings, func(s BackendSetting) bool { return s.Key == "drain" && s.Value == "yes" })
}

// Number writes 74902 as 74,902.
func Number(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", Number(n/1000), n%1000)
}

// Few lists the first names, and counts the rest.
func Few[S ~string](names []S) string {
	if len(names) > 4 {
		return fmt.Sprintf("%s and %s more", Examples(names[:3], 3), Number(len(names)-3))
	}
	return Examples(names, len(names))
}

// Examples lists the first of total names, and ends with "..." if that is not all of them.
func Examples[S ~string](first []S, total int) string {
	var list []string
	for _, name := range first {
		list = append(list, string(name))
	}
	if total > len(first) {
		list = append(list, "...")
	}
	return strings.Join(list, ", ")
}
