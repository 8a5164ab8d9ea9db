package userstatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// facts are what the verdicts are derived from.
type facts struct {
	status   *admin.UserStatus
	external string // see who
	address  string // likewise
	spelling string // of the inbox: see names.Argument
	majority bool
	inbox    locate.Status
	// unconfirmed is set if the map lacks the inbox, but a backend may have it.
	unconfirmed  bool
	ownerInDoubt bool
	present      bool // the backend has confirmed that it has the inbox
	slow         bool // it did not respond to that request in time
	removal      *removal
	move         *fsm.Move // the user's open move
	lock         *fsm.UserLock
	// conflict and missing are the first of the user's folders in that state.
	conflict, missing mbox.Name
	reports           []report
	probes            map[string]probeResult
	accounts          map[string]probeResult // by frontend: see otherAccounts
	scriptProblem     string                 // why the Sieve script was not read
}

// verdict is the result of a check. Without a cause it is a yes.
type verdict struct {
	verdict, cause string
	why            string // a clause that can follow a colon
	more           string // further sentences
	command        string
}

func yes(why string) verdict { return verdict{verdict: admin.VerdictYes, why: why} }

func notYet(cause, why, command string) verdict {
	return verdict{verdict: admin.VerdictNotYet, cause: cause, why: why, command: command}
}

func no(cause, why, command string) verdict {
	return verdict{verdict: admin.VerdictNo, cause: cause, why: why, command: command}
}

func unknown(why, command string) verdict {
	return verdict{verdict: admin.VerdictUnknown, cause: "untested", why: why, command: command}
}

func (v verdict) and(format string, args ...any) verdict {
	v.more += " " + fmt.Sprintf(format, args...)
	return v
}

const (
	notServed = "not_served"
	notALogin = "unknown_user"
)

var noMajority = notYet("no_majority", "the coordinators have no majority", "murderctl node list")

// judge fills in the checks and the summary.
func (f *facts) judge() {
	s := f.status
	s.Quota = f.probes[admin.CheckLogin].Quota
	login := f.login()
	var can []string
	var failed, untested string
	for _, c := range []struct {
		name, title string
		verdict
	}{
		{admin.CheckLogin, loginTitle(login), f.withAddress(f.withLogins(f.withMove(login)))},
		{admin.CheckMail, "Receive mail", f.withScript(f.withDeliveries(f.mail()))},
		{admin.CheckFilters, "Filter mail", f.withSieveLogins(f.filters(login))},
		{admin.CheckFolders, "Change folders", f.folders(login)},
	} {
		v, action := c.verdict, strings.ToLower(c.title)
		s.Checks = append(s.Checks, admin.UserCheck{Name: c.name, Title: c.title, Verdict: v.verdict, Cause: v.cause,
			Reason: strings.ToUpper(v.why[:1]) + v.why[1:] + "." + v.more, Command: v.command})
		switch {
		case v.verdict == admin.VerdictYes:
			can = append(can, action)
		case v.cause == notServed:
		case v.verdict == admin.VerdictUnknown:
			untested = cmp.Or(untested, fmt.Sprintf("Could not test whether %s can %s: %s.", s.User, action, v.why))
		case v.verdict == admin.VerdictNotYet:
			failed = cmp.Or(failed, fmt.Sprintf("%s cannot %s right now: %s.", s.User, action, v.why))
		default:
			failed = cmp.Or(failed, fmt.Sprintf("%s cannot %s: %s.", s.User, action, v.why))
		}
	}
	works := "No frontend serves " + s.User + "."
	if len(can) > 0 {
		works = s.User + " can " + enumerate(can) + "." + scriptWarning(s.Script)
	}
	s.Summary = cmp.Or(failed, untested, works)
	switch {
	case s.Checks[0].Cause == notALogin && login.verdict == admin.VerdictYes:
		s.Summary = f.useName(f.address) + "."
	case f.probes[admin.CheckLogin].NoLogin && f.probes[admin.CheckLogin].Account != accountUnknown:
		s.Summary = f.useName(f.address) + ". " + s.Summary
	}
}

// loginTitle names what fails. A frontend accepts an IMAP login without the backend.
func loginTitle(v verdict) string {
	if slices.Contains([]string{"backend_down", "backend_refuses", "missing_mailbox", "moving"}, v.cause) {
		return "Read mail"
	}
	return "Log in"
}

func (f *facts) useName(address string) string {
	return address + " is not a login name; use " + f.status.User
}

// withAddress fails the login check if the client is being refused under the address that the operator has given.
func (f *facts) withAddress(v verdict) verdict {
	logins := f.status.Logins
	switch {
	case len(logins) == 0 || logins[0].OK || logins[0].Name == "":
		return v
	case v.verdict == admin.VerdictYes && logins[0].Name == f.address && f.probes[admin.CheckLogin].NoLogin:
		return no(notALogin, "the mail client sends the address as the login name", "").and("%s.", f.useName(f.address))
	}
	return v.and("It was tried as %s; the login name is %s.", logins[0].Name, f.status.User)
}

func enumerate(words []string) string {
	if len(words) == 1 {
		return words[0]
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

func (f *facts) userCommand(verb string) string {
	return "murderctl user " + verb + " " + admin.ShellWord(f.status.User)
}

// unserved returns the verdict on a check that no frontend has tried.
func (f *facts) unserved(check, protocol string) (v verdict, ok bool) {
	switch untested := f.probes[check].Untested; {
	case f.probes[check].Unconfirmed && f.slow:
		return unknown(f.tooSlow(), admin.Suggest("backend check", f.status.Backend)), true
	case f.probes[check].Unconfirmed:
		return unknown(untested, admin.Suggest("backend check", f.status.Backend)), true
	case untested != "":
		return unknown(untested, "murderctl node list"), true
	case f.prober(check) != "":
		return v, false
	case len(f.status.Missing) > 0:
		return unknown("no frontend that serves "+protocol+" responds", "murderctl node list"), true
	}
	return verdict{verdict: admin.VerdictUnknown, cause: notServed, why: "no murder frontend serves " + protocol}, true
}

// blocked returns the verdict for an inbox that the map has, but that cannot be used.
func (f *facts) blocked() (v verdict, ok bool) {
	show := "murderctl mailbox show " + admin.ShellWord(f.status.Inbox)
	switch f.inbox {
	case locate.Found, locate.NotFound:
		return v, false
	case locate.Missing:
		if f.ownerInDoubt {
			return notYet("missing_mailbox", "the name has had another owner, and "+f.status.Backend+" is down or has another inbox than before", "murderctl doctor"), true
		}
		return notYet("missing_mailbox", "the inbox is missing on "+f.status.Backend, "murderctl doctor"), true
	case locate.Fenced:
		return notYet("backend_down", "a failover has taken backend "+f.status.Backend+" out of service", "murderctl doctor"), true
	case locate.Creating:
		return notYet("moving", "the inbox is being created on "+f.status.Backend, show), true
	}
	if m := f.move; m != nil {
		return notYet("moving", fmt.Sprintf("the mailbox is being moved from %s to %s", m.From, m.To), f.moveCommand()), true
	}
	return notYet("moving", "the mailbox is being moved from "+f.status.Backend, show), true
}

func (f *facts) inboxArgument() string { return cmp.Or(f.spelling, f.status.Inbox) }

func (f *facts) moveCommand() string { return fmt.Sprintf("murderctl move status %d", f.move.ID.Job) }

// withMove mentions a move that does not keep the user out at present.
func (f *facts) withMove(v verdict) verdict {
	if f.move == nil || v.verdict != admin.VerdictYes {
		return v
	}
	v.command = cmp.Or(v.command, f.moveCommand())
	return v.and("A move from %s to %s is not finished; it disconnects the user briefly.", f.move.From, f.move.To)
}

func (f *facts) tooSlow() string { return "backend " + f.status.Backend + " did not respond in time" }

func (f *facts) backendDown(check, protocol, detail string) verdict {
	why, prober := "backend "+f.status.Backend+" is unavailable", f.prober(check)
	from := " from "
	if f.probes[check].Slow {
		why, from = f.tooSlow(), " to "
	}
	for _, r := range f.reports {
		// If the coordinator's request has timed out too, the fault is not one frontend's.
		if problem, serves := r.Problems[check]; serves && problem == "" && r.Node != prober && !f.slow {
			why += from + prober + ", but " + r.Node + " reports no failure"
			break
		}
	}
	return notYet("backend_down", why, "murderctl backend check "+admin.ShellWord(f.status.Backend)).
		and("%s: %s.", protocol, admin.BriefError(detail))
}

// withPeers adds the frontends whose last attempt at the backend failed, after the test has passed on another.
func (f *facts) withPeers(check string, v verdict) verdict {
	var failing []string
	serving, prober := 0, f.prober(check)
	for _, r := range f.reports {
		if problem, serves := r.Problems[check]; serves {
			if serving++; problem != "" && r.Node != prober {
				failing = append(failing, r.Node)
			}
		}
	}
	if len(failing) == 0 {
		return v
	}
	v.command = "murderctl backend check " + admin.ShellWord(f.status.Backend)
	return v.and("The last connection to it failed from %d of %d frontends: %s.", len(failing), serving, enumerate(failing))
}

func (f *facts) login() verdict {
	if l := f.lock; l != nil {
		return no("locked", "an administrator has locked the user", admin.Suggest("user unlock", l.User)).
			and("Locked by %s on %s: %s.", l.By, time.Unix(l.At, 0).UTC().Format("2006-01-02 15:04 MST"), l.Reason)
	}
	if v, ok := f.partlyKnown(); ok {
		return v
	}
	p := f.probes[admin.CheckLogin]
	switch p.Account {
	case accountUnknown:
		if f.removal != nil {
			return no("unknown_user", f.noInbox().why, f.userCommand("test")).and("No authentication source knows this user.")
		}
		return no("unknown_user", "no authentication source knows this user", f.userCommand("test"))
	case accountLocked:
		return no("locked", "the account is disabled, expired or locked", f.userCommand("test")).and("The source reports: %s.", p.Detail)
	case accountUnavailable:
		return notYet("source_down", "the authentication source is unavailable", f.userCommand("test")).
			and("Cached logins may still work. The error: %s.", p.Detail)
	case accountAlias:
		return unknown("this is a login name of "+p.Detail, "murderctl user status "+admin.ShellWord(p.Detail))
	}
	if v, ok := f.blocked(); ok {
		return v
	}
	if v, ok := f.unserved(admin.CheckLogin, "IMAP or POP3"); ok {
		return v
	}
	succeeded := len(f.status.Logins) > 0 && f.status.Logins[0].OK
	switch {
	case f.inbox == locate.NotFound && !f.majority:
		return noMajority
	case f.removal != nil && p.Autocreate:
		return f.noInbox().and("The next login creates an empty inbox.")
	case f.inbox == locate.NotFound && (f.unconfirmed || !p.Autocreate):
		return f.noInbox()
	case p.Down != "":
		return f.backendDown(admin.CheckLogin, "IMAP", p.Down)
	case p.Denied:
		return f.denied()
	case p.Busy:
		return notYet("backend_refuses", "the connection limit of backend "+f.status.Backend+" is reached",
			"murderctl session list --user "+admin.ShellWord(f.status.User))
	case p.Account == accountNeedsPassword && !succeeded:
		return unknown("the account cannot be checked without its password", f.userCommand("test")+" --password").and("Source: %s.", p.Detail)
	case f.inbox == locate.NotFound:
		return yes("the first login creates the inbox")
	}
	return f.withPeers(admin.CheckLogin, yes("the account is active, and "+f.status.Backend+" accepts the login"))
}

func (f *facts) denied() verdict {
	return no("locked", "backend "+f.status.Backend+" denies this user", admin.CyrusCommand("cyr_deny", "-l")).and("Run the command on the backend.")
}

// noInbox does not suggest creating an inbox that a backend may have already: it would hide the user's mail.
func (f *facts) noInbox() verdict {
	if r := f.removal; r != nil && (r.kept || r.newName != "" || !f.unconfirmed) {
		return f.removed()
	}
	if f.unconfirmed {
		return notYet("no_mailbox", "the map has no inbox for this user, and the backends have not confirmed that yet", "murderctl doctor")
	}
	return no("no_mailbox", "the user has no inbox", admin.Suggest("mailbox create", f.inboxArgument()))
}

func (f *facts) withLogins(v verdict) verdict {
	logins := f.status.Logins
	failures := slices.IndexFunc(logins, func(l admin.Login) bool { return l.OK })
	if failures < 0 {
		failures = len(logins)
	}
	switch failures {
	case 0:
		return v
	case 1:
		return v.and("The last login failed: %s.", logins[0].Reason)
	}
	return v.and("The last %d logins failed, the latest with: %s.", failures, logins[0].Reason)
}

// withSieveLogins counts failures that the successful logins of a mail client would hide in withLogins.
func (f *facts) withSieveLogins(v verdict) verdict {
	logins := slices.DeleteFunc(slices.Clone(f.status.Logins), func(l admin.Login) bool { return l.Protocol != "sieve" })
	failed := slices.DeleteFunc(slices.Clone(logins), func(l admin.Login) bool { return l.OK })
	if len(failed) == 0 {
		return v
	}
	return v.and("%d of the last %s failed, the latest with: %s.", len(failed), admin.Count(len(logins), "ManageSieve login"), failed[0].Reason)
}

func (f *facts) mail() verdict {
	if v, ok := f.blocked(); ok {
		return v
	}
	if v, ok := f.unserved(admin.CheckMail, "LMTP"); ok {
		return v
	}
	p := f.probes[admin.CheckMail]
	result := resultOf(p.Code)
	var v verdict
	switch {
	case p.Down != "":
		return f.backendDown(admin.CheckMail, "LMTP", p.Down)
	case strings.Contains(p.Reply, " 4.3.5 "): // RFC 3463: incorrectly configured; Cyrus never sends it
		v = notYet("settings_differ", "the namespace settings differ between nodes", "murderctl doctor")
	case f.inbox == locate.NotFound && !f.majority:
		return noMajority
	case f.removal != nil && result == delivered:
		return f.noInbox().and("Meanwhile, lmtp.catchall or lmtp.unknown_user_backend applies.")
	case f.inbox == locate.NotFound && result == delivered:
		return yes("the user has no inbox, so lmtp.catchall or lmtp.unknown_user_backend applies")
	case f.inbox == locate.NotFound:
		v = f.noInbox()
		if f.probes[admin.CheckLogin].Account == accountUnknown && f.removal == nil {
			v.command = "" // probably a typing error
		}
	case result == delivered:
		return f.withPeers(admin.CheckMail, yes("backend "+f.status.Backend+" accepts the recipient"))
	case strings.Contains(p.Reply, " 4.2.2 "), strings.Contains(p.Reply, " 5.2.2 "): // RFC 3463 section 3.3
		v = f.overQuota()
	case strings.Contains(p.Reply, " 4.2.1 ") && strings.Contains(p.Reply, "disabled"): // Cyrus: lmtpd.c, verify_user
		v = f.denied()
	default:
		v = no("backend_refuses", "mail for the inbox on "+f.status.Backend+" is not accepted", "murderctl doctor")
	}
	if result == deferred {
		v.verdict = admin.VerdictNotYet
	}
	return v.and("The reply is %q.", p.Reply)
}

// overQuota suggests limits a fifth above the usage. SETQUOTA removes the limits that it does not name (RFC 9208 section 4.1.3).
func (f *facts) overQuota() verdict {
	v := no("over_quota", "the mailbox is over quota", "")
	var limits string
	var full []admin.UserQuota
	for _, q := range f.status.Quota {
		limit := q.Limit
		if q.Used >= q.Limit {
			limit = q.Used + q.Used/5 + 1
			full = append(full, admin.UserQuota{Resource: q.Resource, Limit: limit})
			v = v.and("%s are used.", q.Usage())
		}
		limits += fmt.Sprintf(" %s %d", q.Resource, limit)
	}

	switch {
	case limits == "" || !strings.EqualFold(f.status.Quota[0].Root, "INBOX"):
	case len(full) == 1 && full[0].Resource == "STORAGE": // the only limit that murderctl sets
		v.command = fmt.Sprintf("%s %dM", admin.Suggest("mailbox quota", f.inboxArgument()), (full[0].Limit+1023)/1024)
	default:
		v.command = "cyradm> setquota " + admin.ShellWord(f.external) + limits
	}
	return v
}

func (f *facts) withDeliveries(v verdict) verdict {
	if v.verdict == admin.VerdictNotYet {
		return v.and("Mail waits in the MTA's queue and is retried.")
	}
	if list := f.status.Deliveries; v.verdict == admin.VerdictYes && len(list) > 0 && list[0].Result != delivered {
		return v.and("The last message was %s with %q.", list[0].Result, list[0].Reply)
	}
	return v
}

// needsInbox returns the verdict on something that needs a login and a usable inbox, if either is lacking.
func (f *facts) needsInbox(login verdict) (v verdict, ok bool) {
	if login.verdict == admin.VerdictNo || login.verdict == admin.VerdictNotYet {
		login.more, login.command = "", ""
		return login, true
	}
	if f.inbox == locate.NotFound {
		return notYet("no_mailbox", "the user has no inbox yet", ""), true
	}
	return f.blocked()
}

func (f *facts) filters(login verdict) verdict {
	if v, ok := f.needsInbox(login); ok {
		if v.cause == "locked" {
			return v.and("%s", f.scriptWhileLocked())
		}
		return v
	}
	if v, ok := f.unserved(admin.CheckFilters, "ManageSieve"); ok {
		return v
	}
	if p := f.probes[admin.CheckFilters]; p.Down != "" {
		v := f.backendDown(admin.CheckFilters, "ManageSieve", p.Down).and("Existing filters still run.")
		v.why = "the ManageSieve service of " + f.status.Backend + " is unavailable"
		if p.Slow {
			v.why = "the ManageSieve service of " + f.status.Backend + " did not respond in time"
		}
		if p.Absent { // a site may do without it, and then this is no outage
			v.verdict, v.cause, v.why = admin.VerdictUnknown, notServed, "backend "+f.status.Backend+" does not seem to run ManageSieve"
		}
		return v
	}
	return f.withPeers(admin.CheckFilters, yes("the ManageSieve service of "+f.status.Backend+" responds"))
}

func (f *facts) folders(login verdict) verdict {
	if v, ok := f.needsInbox(login); ok {
		return v
	}
	if !f.majority {
		return noMajority
	}
	if v, ok := f.unserved(admin.CheckLogin, "IMAP"); ok {
		return v
	}
	v := yes("the map accepts changes")
	if f.conflict != "" {
		v.command = "murderctl doctor"
		v = v.and("Another backend also claims %q.", f.conflict)
	}
	if f.missing != "" {
		v.command = "murderctl doctor"
		v = v.and("%q is missing on its backend.", f.missing)
	}
	return v
}
