// Package backendcheck tests a Cyrus backend over the protocols that frontends use, and says which line to change for
// each problem.
//
// No test logs in as a real user or changes a real mailbox. The only writes are a subscription of the pseudo-user
// "anyone", a temporary file in TestSpool and, in Moves and Push, test inboxes that the backend does not announce;
// all are removed at once.
package backendcheck

import (
	"context"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"murder/internal/backend"
	"murder/internal/mbox"
)

// timeout limits one connection, from the dial to its last command.
const timeout = 15 * time.Second

// Status is the outcome of one test.
type Status string

// A notice is advice; only a problem needs action.
const (
	OK      Status = "ok"
	Skipped Status = "skipped"
	Notice  Status = "notice"
	Problem Status = "problem"
)

// Where a Fix is applied. Cyrus's files and the shell are the backend's.
const (
	ImapdConf   = "imapd.conf"
	CyrusConf   = "cyrus.conf"
	MurderdTOML = "murderd.toml"
	Shell       = "shell"
)

// Fix is a change that solves a problem. A line replaces the one with the same key, if there is one.
type Fix struct {
	File  string   `json:"file"`
	Lines []string `json:"lines"`
	Note  string   `json:"note,omitempty"`
}

// Text returns the lines as one. Commands still run.
func (f Fix) Text() string {
	if f.File == Shell {
		return strings.Join(f.Lines, "; ")
	}
	return strings.Join(f.Lines, " | ")
}

// Where says where the lines go.
func (f Fix) Where() string {
	where := "in the backend's " + f.File
	switch f.File {
	case MurderdTOML:
		where = "in " + f.File
	case Shell:
		where = "run"
	}
	if f.Note != "" {
		where += " (" + f.Note + ")"
	}
	return where
}

// Result is the outcome of one test.
type Result struct {
	Check  string   `json:"check"`
	Status Status   `json:"status"`
	Detail string   `json:"detail"`
	Fixes  []Fix    `json:"fixes,omitempty"` // alternatives, the recommended one first
	Nodes  []string `json:"nodes,omitempty"` // that got this result
	// Optional means that a problem limits one feature, which a site may do without.
	Optional bool `json:"optional,omitempty"`
	// Closed means that an administrator has closed the backend for maintenance.
	Closed bool `json:"closed,omitempty"`
	// Slow means that the service only took too long, so no setting is wrong.
	Slow bool `json:"slow,omitempty"`
	// Ungreeted means that a slow service did not even greet.
	Ungreeted bool `json:"-"`
	// Untrusted means that the certificate was received and refused.
	Untrusted bool `json:"-"`
}

// Advice returns the fixes on one line.
func (r Result) Advice() string {
	if r.Closed {
		// idled exits while that file exists, and the master then disables it until SIGHUP (idled.c, main; master.c, reap_child).
		return "after the maintenance, remove msg/shutdown from the backend's configdirectory, and reload Cyrus to restart idled"
	}
	var ways []string
	for _, f := range r.Fixes {
		ways = append(ways, f.Where()+": "+f.Text())
	}
	return strings.Join(ways, "; or ")
}

func result(check string, status Status, format string, args ...any) Result {
	printable := func(r rune) rune { // the text quotes the backend
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}
	return Result{Check: check, Status: status, Detail: strings.Map(printable, fmt.Sprintf(format, args...))}
}

func (r Result) fix(file, note string, lines ...string) Result {
	r.Fixes = append(slices.Clip(r.Fixes), Fix{File: file, Lines: lines, Note: note})
	return r
}

// Target is a backend as one node reaches it.
type Target struct {
	Server    mbox.Server
	Settings  backend.Settings
	Namespace mbox.Namespace
	// FormerNames are accepted as its servername too, after murderctl backend rename.
	FormerNames []mbox.Server
	// Mailboxes are those that the backend should be able to serve. Run and TrySession walk them if it lacks virtdomains.
	Mailboxes iter.Seq[mbox.Entry]
	// Sample has the mailboxes that Glance and Run try to open. They pass each storage error to SpoolFailed.
	Sample      Sample
	SpoolFailed func(owner mbox.UserID, reply string)
	// Own is backend.Config.Own.
	Own func(netip.AddrPort) bool
	// Delivering reports whether this node's own LMTP connections work. It may be nil.
	Delivering func() bool
	// Worked are the services that have greeted this node before.
	Worked []backend.Service
	// Delay is how long the backend is known to take for a greeting.
	Delay time.Duration
	// Quiet ends the test of POP3 once a mechanism is chosen, because no login there is free of side effects.
	//
	// Cyrus: pop3d.c, openinbox, calls autocreate_user even without autocreate_quota. That logs an error for probeUser, keeps a
	// lock for "anonymous", on which pop3d aborts, and creates our identity's inbox if that is not in proxyservers or admins.
	Quiet bool
	// Coordinator means that Settings has the identity of move.authname instead of the frontends'.
	Coordinator bool
}

// limit extends timeout for a slow backend, where a test may wait for two other probes before its own greeting.
func (t Target) limit() time.Duration { return timeout + 3*t.Delay }

// set returns connections that bypass the circuit breaker and the connection limit of real traffic.
func (t Target) set() *backend.Set {
	settings := t.Settings
	settings.MaxConns = 0
	return backend.New(backend.Config{Servers: map[mbox.Server]backend.Settings{t.Server: settings}, Own: t.Own})
}

// Report is what Run found.
type Report struct {
	Results []Result
	Address netip.Addr // that accepted a connection
	// Down means that the first service did not greet, so the backend is probably not running.
	Down bool
	// TooOld means that it runs Cyrus before 3.2.
	TooOld bool
	// Services has the verdict on each service that was tested: the problem that makes it unusable, or a zero Result.
	Services map[backend.Service]Result
}

// Run tests the given services, IMAP first if it is among them, and the options that can be seen without being an
// administrator.
func (t Target) Run(ctx context.Context, services []backend.Service) Report {
	attempts := make([]*attempt, len(services))
	var wg sync.WaitGroup
	for i, svc := range services {
		wg.Go(func() { attempts[i] = t.login(ctx, svc) })
	}
	wg.Wait()

	r := Report{Services: make(map[backend.Service]Result)}
	var seen imapFacts
	for i, a := range attempts {
		if a.address.IsValid() {
			r.Address = a.address
		}
		results := []Result{t.diagnose(ctx, a, seen)}
		seen.greeted = seen.greeted || a.stage > greeting
		switch {
		case i == 0 && a.stage <= greeting && a.err != nil:
			return Report{Results: results, Address: r.Address, Down: true}
		case a.service == backend.IMAP && a.err == nil:
			results = append(results, t.options(ctx, a, &seen)...)
		case a.service == backend.IMAP:
			seen.wrongPassword = a.stage == authenticating && backend.ReachedLimits(a.err) == nil
		}
		if results[0].Status != Skipped && !results[0].Optional {
			r.Services[a.service] = Result{}
		}
		for _, res := range results {
			if res.Status == Problem && !res.Optional && r.Services[a.service].Status == "" {
				r.Services[a.service] = res
			}
			r.add(res)
		}
	}
	r.TooOld = seen.tooOld
	if !seen.foreign {
		r.add(t.servername(attempts))
	}
	return r
}

// add appends a result. A problem that has the same fix as an earlier one is reported as a consequence of that.
func (r *Report) add(res Result) {
	for _, earlier := range r.Results {
		if len(res.Fixes) > 0 && earlier.Advice() == res.Advice() {
			res = result(res.Check, Skipped, "fails for the same reason as %s", earlier.Check)
		}
	}
	r.Results = append(r.Results, res)
}

// servername compares the name in the greetings with the one that the cluster uses.
//
// Cyrus: imapd.c, cmdloop, greets with "NAME Cyrus IMAP VERSION server ready" unless serverinfo is turned down;
// lmtpengine.c, lmtpmode, always with "220 NAME ... server ready".
func (t Target) servername(attempts []*attempt) Result {
	const check = "servername"
	name := ""
	for _, a := range attempts {
		before, _, full := strings.Cut(a.greeting, " Cyrus IMAP ")
		switch words := strings.Fields(before); {
		case a.service == backend.IMAP && full && len(words) > 0:
			name = words[len(words)-1]
		case a.service == backend.LMTP && name == "" && len(words) > 2 && strings.HasSuffix(a.greeting, " server ready"):
			name = words[1]
		}
	}
	switch {
	case name == "":
		return result(check, Skipped, "the backend does not greet with its name")
	case name == string(t.Server), slices.Contains(t.FormerNames, mbox.Server(name)):
		return result(check, OK, "%s", name)
	}
	return result(check, Problem, "the server at %s calls itself %q, and registers its mailboxes under that name", t.Settings.Host, name).
		fix(ImapdConf, "first check that the address is right; sasldb keeps passwords per servername", "servername: "+string(t.Server))
}
