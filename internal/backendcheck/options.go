package backendcheck

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// probeUser is whom the tests act as. A login as a user without an inbox would trigger the backend's autocreate, and one
// as a real user would show in that user's records.
//
// Cyrus: every auth_mech accepts this name, and mboxname.c, mboxname_policycheck, forbids its inbox. It also creates none for
// "anonymous", but autocreate_user then keeps that user's lock, which blocks the next login.
const probeUser = "anyone"

// imapFacts is what the IMAP tests tell those of other services.
type imapFacts struct {
	greeted       bool // so the TLS policy, which all services share, is right
	wrongPassword bool
	tooOld        bool
	mayProxy      bool
	foreign       bool // not Cyrus, so its options do not apply
}

// connect logs in as authz, or as the identity itself, and calls run.
func (t Target) connect(ctx context.Context, authz string, run func(context.Context, *imapclient.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, t.limit())
	defer cancel()
	c, err := imapclient.Dialer{Backends: t.set()}.Connect(ctx, t.Server, authz, "")
	if err != nil {
		return err
	}
	defer c.Logout()
	return run(ctx, c)
}

// options tests the proxy login, and what a user's session shows of imapd.conf. login is the identity's own, which succeeded.
func (t Target) options(ctx context.Context, login *attempt, seen *imapFacts) (results []Result) {
	const check = "proxy-login"
	if !strings.Contains(login.greeting, " Cyrus ") { // serverinfo may hide that
		err := t.connect(ctx, "", func(_ context.Context, c *imapclient.Conn) error {
			seen.foreign = !c.Caps.Has("MAILBOX-REFERRALS") && !c.Caps.Has("X-REPLICATION")
			return nil
		})
		if err == nil && seen.foreign {
			return []Result{result(check, Skipped, "the backend is not Cyrus")}
		}
	}
	err := t.connect(ctx, probeUser, func(ctx context.Context, c *imapclient.Conn) error {
		seen.mayProxy = true
		spaces, err := namespaces(ctx, c)
		if err != nil {
			return err
		}
		results = []Result{result(check, OK, "%q may act as users", t.Settings.Authname),
			compareNamespace(t.Namespace, spaces), subscriptions(ctx, c), mupdateServer(c.Caps)}
		if t.Namespace.Virtual {
			results = append(results, t.virtualDomains(ctx, c))
		}
		results = t.noteOldRelease(ctx, c, results, seen)
		t.glanceAtSpool(ctx, c)
		return nil
	})
	if r, ok := limited(err); ok {
		return []Result{r}
	}
	switch r, isClosed := closed(err); {
	case isClosed:
		return []Result{r}
	case errors.Is(err, imapclient.ErrCredentials), errors.Is(err, imapclient.ErrNotAuthorized):
		return []Result{t.notProxy(result(check, Problem, "%q may log in, but may not act as users", t.Settings.Authname))}
	case backend.TimedOut(err):
		return []Result{slow(check, "a user's session")}
	case err != nil:
		return []Result{result(check, Problem, "a user's session fails: %v; see Cyrus's log", err)}
	}
	return results
}

// space is one entry of a NAMESPACE response. The prefix has no trailing separator.
type space struct {
	shown             bool
	prefix, separator string
}

// backendSpaces are the namespaces of other users and of shared mailboxes. disable_user_namespace and
// disable_shared_namespace hide them.
type backendSpaces struct{ other, shared space }

func namespaces(ctx context.Context, c *imapclient.Conn) (backendSpaces, error) {
	untagged, err := c.RunContext(ctx, "NAMESPACE")
	if err != nil {
		return backendSpaces{}, fmt.Errorf("NAMESPACE: %w", err)
	}
	parse := func(kind string) space {
		prefix, separator, shown := strings.Cut(kind, "\x00")
		return space{shown, strings.TrimSuffix(prefix, separator), separator}
	}
	for _, line := range untagged {
		if kinds := imapclient.ParseNamespace([]byte(line)); len(kinds) == 3 {
			return backendSpaces{parse(kinds[1]), parse(kinds[2])}, nil
		}
	}
	return backendSpaces{}, nil
}

// compareNamespace derives the backend's options from its NAMESPACE response (Cyrus: mboxname_init_namespace).
func compareNamespace(ours mbox.Namespace, theirs backendSpaces) Result {
	const check = "namespace"
	other, shared := theirs.other, theirs.shared
	if !other.shown && !shared.shown {
		return result(check, Skipped, "the backend hides its namespaces")
	}
	var names, cyrus []string
	toml := []string{"[namespace]"}
	differs := func(option, want, has string) {
		names, cyrus, toml = append(names, option), append(cyrus, option+": "+want), append(toml, option+" = "+has)
	}
	yesNo := map[bool]string{true: "yes", false: "no"}
	if unix := other.separator == "/" || shared.separator == "/"; unix == ours.Dot {
		differs("unixhierarchysep", yesNo[!unix], fmt.Sprint(unix))
	}
	alt := shared.prefix != "" || !shared.shown && other.prefix != "user"
	wantOther, wantShared := ours.View(probeUser, false, false).Prefixes()
	if alt != ours.Alt {
		differs("altnamespace", yesNo[ours.Alt], fmt.Sprint(alt))
	}
	if alt && ours.Alt && other.shown && other.prefix != wantOther {
		differs("userprefix", wantOther, fmt.Sprintf("%q", other.prefix))
	}
	if alt && ours.Alt && shared.shown && shared.prefix != wantShared {
		differs("sharedprefix", wantShared, fmt.Sprintf("%q", shared.prefix))
	}
	if len(names) == 0 {
		return result(check, OK, "the separator and the prefixes match the frontends'")
	}
	return result(check, Problem, "the backend and the frontends differ in %s, so its mailboxes cannot be opened", strings.Join(names, " and ")).
		fix(ImapdConf, "", cyrus...).fix(MurderdTOML, "if all backends are set like this one", toml...)
}

// subscriptions subscribes to a mailbox that the backend does not have, as for one on another backend (Cyrus:
// mboxlist_changesub).
func subscriptions(ctx context.Context, c *imapclient.Conn) Result {
	const check, name = "allowallsubscribe", "murder-check-absent"
	_, err := c.RunContext(ctx, "SUBSCRIBE "+name)
	if refusedWith(err, "does not exist") {
		r := result(check, Problem, "its users cannot subscribe to folders on other backends").fix(ImapdConf, "", "allowallsubscribe: yes")
		r.Optional = true
		return r
	}
	if err == nil {
		_, err = c.RunContext(ctx, "UNSUBSCRIBE "+name)
	}
	if err != nil {
		return result(check, Skipped, "%v", err)
	}
	return result(check, OK, "its users can subscribe to folders on other backends")
}

// virtualDomains asks to create a top-level mailbox in another domain, which no user may do. The reason for the refusal
// shows the option.
//
// Cyrus: mboxlist.c, mboxlist_create_namecheck, tests the name before the rights, and both before it chooses a partition.
// mboxname.c, mboxname_policycheck, accepts "!", which ends the domain of an internal name, only with virtdomains.
func (t Target) virtualDomains(ctx context.Context, c *imapclient.Conn) Result {
	const check = "virtdomains"
	_, err := c.RunContext(ctx, "CREATE murder-check!absent")
	switch {
	case refusedWith(err, "Permission denied"):
		return result(check, OK, "it is on, as at the frontends")
	case !refusedWith(err, "Invalid mailbox name"):
		return result(check, Skipped, "unexpected response to CREATE: %v", err)
	}
	lines := []string{"virtdomains: userid"}
	if t.Namespace.DefaultDomain != "" {
		lines = append(lines, "defaultdomain: "+t.Namespace.DefaultDomain)
	}
	r := result(check, Notice, "virtdomains is on at the frontends but off there, so it cannot serve users who have a domain").fix(ImapdConf, "", lines...)
	for e := range t.Mailboxes {
		if domain, _ := e.Name.Split(); domain != "" {
			r.Status, r.Optional = Problem, true // it still serves the default domain
			break
		}
	}
	return r
}

// refusedWith reports whether err is a NO or BAD with the given text (Cyrus: imap_err.et).
func refusedWith(err error, text string) bool {
	var status *imapclient.StatusError
	return errors.As(err, &status) && strings.Contains(status.Text, text)
}

// mupdateServer reads mupdate_server from the capabilities (Cyrus: imapd.c, capa_response).
func mupdateServer(caps imapclient.Caps) Result {
	const check = "mupdate_server"
	for name := range caps {
		if url, ok := strings.CutPrefix(name, "MUPDATE=MUPDATE://"); ok {
			return result(check, OK, "%s", strings.ToLower(strings.TrimSuffix(url, "/")))
		}
	}
	r := result(check, Problem, "the backend does not report its mailboxes to any MUPDATE server").
		fix(ImapdConf, "a name with the addresses of all coordinators", "mupdate_server: COORDINATORS:3905")
	r.Optional = true // its users can still read their mail
	return r
}
