package backendcheck

import (
	"context"
	"errors"
	"strings"

	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrustool"
	"murder/internal/imapclient"
)

// Privileges is what the frontends' password allows on a backend, in addition to opening every user's mail.
type Privileges string

// The levels, from the most powerful.
const (
	Admin        Privileges = "admin"          // the identity is in admins
	ProxyToAdmin Privileges = "proxy-to-admin" // it may act as a user who is
	ProxyOnly    Privileges = "proxy-only"     // it may act as none of the administrators that were tried
)

func (t Target) isAdmin(ctx context.Context, authz string) (bool, error) {
	err := t.connect(ctx, authz, func(ctx context.Context, c *imapclient.Conn) error {
		return cyrusadmin.New(c, t.Namespace).CheckAdmin(ctx)
	})
	if errors.Is(err, cyrusadmin.ErrNotAdmin) || authz != "" && errors.Is(err, imapclient.ErrNotAuthorized) {
		return false, nil
	}
	return err == nil, err
}

// Privileges finds out whether the frontends' identity is an administrator, or may act as one of admins. Those must be
// administrators or existing users: for anyone else the login could trigger the backend's autocreate. The level is
// empty if the test failed.
func (t Target) Privileges(ctx context.Context, admins []string) (Privileges, Result) {
	const check = "privileges"
	name := t.Settings.Authname
	is, err := t.isAdmin(ctx, "")
	if is {
		return Admin, result(check, Notice, "%s: %q is in admins, so a frontend's password gives an administrator's rights", Admin, name).
			fix(ImapdConf, "optional; first set up move.authname, as docs/reference/backends.md#what-the-frontends-password-allows says", "admins: cyrus mover", "proxyservers: "+name, "lmtp_admins: "+name)
	}
	var open, deny []string
	for _, admin := range admins {
		if err != nil {
			break
		}
		// Cyrus: global.c, mysasl_proxy_policy, lets a proxy act as any user who is not in the deny database.
		if is, err = t.isAdmin(ctx, admin); is {
			open, deny = append(open, admin), append(deny, cyrustool.Command("cyr_deny", shellWord(admin)))
		}
	}
	switch {
	case errors.Is(err, cyrusadmin.ErrTooOld):
		return "", result(check, Skipped, needsNewer+": see whether %q is in admins there", name)
	case err != nil:
		return "", result(check, Skipped, "needs a working proxy login")
	case len(open) > 0:
		return ProxyToAdmin, result(check, Notice, "%s: %q is not in admins, but may act as %s, which gives the same rights",
			ProxyToAdmin, name, strings.Join(open, ", ")).
			fix(Shell, "optional, on the backend; it closes those administrators' sessions, and they can then log in directly, but no longer work through frontends", deny...)
	case len(admins) == 0:
		return "", result(check, Skipped, "%q is not in admins, and no administrator is known to try", name)
	}
	return ProxyOnly, result(check, OK, "%s: %q is not in admins, and gets no administrator's rights as %s; "+
		"other administrators are tried only if they are in users.admins, and have no inbox elsewhere", ProxyOnly, name, strings.Join(admins, ", "))
}

// AdminLogin tests the identity of move.authname.
func (t Target) AdminLogin(ctx context.Context) Result {
	const check = "admin-login"
	name := t.Settings.Authname
	if a := t.login(ctx, backend.IMAP); a.err != nil {
		r := t.diagnose(ctx, a, imapFacts{})
		r.Check, r.Detail = check, "as move.authname: "+r.Detail
		return r
	}
	is, err := t.isAdmin(ctx, "")
	if r, ok := limited(err); ok {
		return r
	}
	switch {
	case errors.Is(err, cyrusadmin.ErrTooOld):
		return result(check, Skipped, needsNewer+"; "+cyrusadmin.OldAdvice)
	case err != nil:
		return result(check, Problem, "as move.authname: %v", err)
	case !is:
		return result(check, Problem, "%q (move.authname) is not an administrator", name).fix(ImapdConf, keepOthers, "admins: "+name)
	}
	return result(check, OK, "%q (move.authname) is an administrator", name)
}

// Moves tests allowusermoves, which needs an administrator. It asks to rename one test inbox to another.
//
// Cyrus checks the option first, and then refuses an existing name before it writes anything (imapd.c, cmd_rename). A rename
// that fails later makes 3.12 drop the record of the inbox's unique ID, and abort when the inbox is deleted.
func (t Target) Moves(ctx context.Context) Result {
	const check = "allowusermoves"
	var renamed error
	err := t.withInboxes(ctx, 2, func(ctx context.Context, c *imapclient.Conn, inboxes []testInbox) error {
		_, renamed = c.RunContext(ctx, "RENAME "+inboxes[0].name+" "+inboxes[1].name)
		return nil
	})
	switch {
	case err != nil:
		return untested(check, err)
	case refusedWith(renamed, "not supported"):
		return result(check, Problem, "users cannot be moved from this backend, or renamed").fix(ImapdConf, "", "allowusermoves: yes")
	case refusedWith(renamed, "already exists"):
		return result(check, OK, "users can be moved")
	}
	return result(check, Skipped, "unexpected response to RENAME: %v", renamed)
}
