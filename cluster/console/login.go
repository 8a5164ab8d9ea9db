package console

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/auth"
	"murder/internal/listen"
)

const (
	// Browsers accept a __Host- cookie over HTTPS, and over HTTP from loopback.
	cookieName = "__Host-murder"
	// recheckEvery is how long a session can outlast its account's right to view. Actions always check.
	recheckEvery = 5 * time.Second

	badLink = "This link has expired, has been used, or belongs to another node."
)

// Link returns the path of a link that logs in one browser as an administrator. by is the name for the log.
func (c *Console) Link(by string) (path string, expires time.Time) {
	now := c.cfg.Now()
	token := c.logins.add(grant{caller: admin.Caller{Name: by, Access: admin.AccessAdmin}, link: true}, now)
	return "/login?token=" + token, now.Add(linkLifetime)
}

// gate decides which accounts may use the console, which shows every user of the site.
type gate struct{ *Config }

// access returns zero for an account that has none.
//
// Cyrus: an administrator whose name has a virtual domain administers that domain only (virtual-domains.rst).
func (g gate) access(a auth.Account) admin.Access {
	switch {
	case a.Admin && !(g.Namespace.Virtual && strings.Contains(a.Name, "@")):
		return admin.AccessAdmin
	case a.StandsIn(g.HelpDesk()):
		return admin.AccessHelpDesk
	case a.StandsIn(g.Readers()):
		return admin.AccessRead
	}
	return 0
}

// maxAccess is the most that any session may do. Without console.actions, administrators can do what the help desk can.
func (g gate) maxAccess() admin.Access {
	switch {
	case g.Actions:
		return admin.AccessAdmin
	case len(g.HelpDesk()) > 0:
		return admin.AccessHelpDesk
	}
	return admin.AccessRead
}

// Admit implements auth.Gate.
func (g gate) Admit(a auth.Account) error {
	switch {
	case a.By != "":
		return fmt.Errorf("%w: the console accepts no login on behalf of another user", auth.ErrNotAuthorized)
	case slices.Contains(g.AppSources, a.Source):
		return fmt.Errorf("%w: the console accepts no app passwords", auth.ErrNotAuthorized)
	case g.access(a) == 0:
		return fmt.Errorf("%w: the console is for administrators of the whole site, console.helpdesk and console.readers", auth.ErrNotAuthorized)
	}
	return nil
}

func (c *Console) conn(r *http.Request) auth.Conn {
	conn := auth.Conn{Protocol: "console", TLS: r.TLS, Gate: gate{&c.cfg}}
	conn.Peer, _ = netip.ParseAddrPort(r.RemoteAddr)
	conn.Origin = conn.Peer // so that a browser on one of users.webmail_hosts is rate limited too
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		conn.Local = local.AddrPort()
	}
	return conn
}

type loginPage struct {
	Site, Problem, Token  string
	Password, Certificate bool
}

// loginPage does not use up a link: mail and chat programs fetch links to show previews.
func (c *Console) loginPage(w http.ResponseWriter, r *http.Request, code int, problem string) {
	p := loginPage{Site: c.site(), Problem: problem}
	switch token := r.URL.Query().Get("token"); {
	case code != http.StatusOK || token == "":
	case c.logins.validLink(token, c.cfg.Now()):
		p.Token = token
	default:
		code, p.Problem = http.StatusUnauthorized, badLink
	}
	if m := c.cfg.Login(); m != nil {
		p.Password, p.Certificate = true, slices.Contains(m.Names(c.conn(r)), auth.External)
	}
	c.render(w, code, "login", p)
}

func (c *Console) login(w http.ResponseWriter, r *http.Request) {
	var g grant
	method := "link"
	if token := r.PostFormValue("token"); token != "" {
		link, ok := c.logins.take(token, c.cfg.Now())
		if !ok || !link.link {
			c.loginPage(w, r, http.StatusUnauthorized, badLink)
			return
		}
		g.caller = link.caller
	} else {
		account, err := c.authenticate(r)
		switch {
		case errors.Is(err, auth.ErrTooManyFailures):
			c.loginPage(w, r, http.StatusTooManyRequests, "Too many failed logins. Try again in a few minutes.")
			return
		case errors.Is(err, auth.ErrUnavailable):
			c.loginPage(w, r, http.StatusServiceUnavailable, "The authentication source is unavailable. Use a login link.")
			return
		case err != nil:
			c.loginPage(w, r, http.StatusUnauthorized, "The credentials are wrong, or this account may not use the console.")
			return
		}
		g.caller = admin.Caller{Name: account.Name, Access: gate{&c.cfg}.access(account)}
		g.account, g.passwordID, method = true, account.PasswordID, account.Mech
	}
	c.logins.take(secretOf(r), c.cfg.Now())
	setCookie(w, c.logins.add(g, c.cfg.Now()), 0)
	c.cfg.Log.Info("console login", "user", g.caller.Name, "access", g.caller.Access.String(), "mech", method, "peer", r.RemoteAddr)
	http.Redirect(w, r, startPage(g.caller.Access), http.StatusSeeOther)
}

func startPage(access admin.Access) string {
	if access == admin.AccessHelpDesk {
		return "/mailboxes"
	}
	return "/"
}

// authenticate checks a password or a client certificate, with the delays and rate limits of all other protocols.
func (c *Console) authenticate(r *http.Request) (auth.Account, error) {
	m := c.cfg.Login()
	if m == nil {
		return auth.Account{}, auth.ErrRejected
	}
	if r.PostFormValue("certificate") == "" {
		return m.Password(r.Context(), r.PostFormValue("user"), r.PostFormValue("password"), c.conn(r))
	}
	exchange, err := m.Start(r.Context(), auth.External, c.conn(r))
	if err != nil {
		return auth.Account{}, err
	}
	if _, done, err := exchange.Next([]byte{}); !done {
		return auth.Account{}, errors.Join(auth.ErrRejected, err)
	}
	return exchange.Result().Account, nil
}

func (c *Console) logout(w http.ResponseWriter, r *http.Request) {
	c.logins.take(secretOf(r), c.cfg.Now())
	setCookie(w, "", -1)
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

func setCookie(w http.ResponseWriter, secret string, maxAge int) {
	http.SetCookie(w, &http.Cookie{Name: cookieName, Value: secret, Path: "/", MaxAge: maxAge, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode})
}

func secretOf(r *http.Request) string {
	cookie, err := r.Cookie(cookieName)
	if err != nil {
		return ""
	}
	return cookie.Value
}

// authenticated admits requests that have a session, with its user as the caller of the admin API.
func (c *Console) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		now := c.cfg.Now()
		g, ok := c.logins.update(secretOf(r), now, func(g *grant) { g.used = now })
		if ok && g.account && (r.Method != http.MethodGet || now.Sub(g.checked) > recheckEvery ||
			c.cfg.Login().CheckLock(auth.Account{Name: g.caller.Name}) != nil) {
			g, ok = c.recheck(r, g)
		}
		if !ok {
			c.loginPage(w, r, http.StatusUnauthorized, "")
			return
		}
		if err := listen.Protect(r.Context()); err != nil {
			http.Error(w, "Too many connections.", http.StatusServiceUnavailable)
			return
		}
		g.caller.Access, g.caller.Guard = min(g.caller.Access, gate{&c.cfg}.maxAccess()), c.cfg.Guard
		g.caller.From = "console from " + r.RemoteAddr
		next.ServeHTTP(w, r.WithContext(admin.WithCaller(r.Context(), g.caller)))
	})
}

var errPasswordChanged = fmt.Errorf("%w: the password has changed", auth.ErrRejected)

// recheck ends the session of an account that has been removed, locked, demoted or given a new password. While its
// source is unreachable the session can only view: an outage is when the console is needed.
func (c *Console) recheck(r *http.Request, g grant) (grant, bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), queryTimeout)
	defer cancel()
	account, err := c.cfg.Login().Recheck(ctx, g.caller.Name, c.conn(r))
	if err == nil && !account.Remembered && g.passwordID != 0 && account.PasswordID != g.passwordID {
		err = errPasswordChanged
	}
	access, now := admin.AccessRead, c.cfg.Now()
	switch {
	case err == nil:
		access = gate{&c.cfg}.access(account)
	case errors.Is(err, auth.ErrRejected), errors.Is(err, auth.ErrNotAuthorized):
		c.logins.take(secretOf(r), now)
		c.cfg.Log.Info("console session revoked", "user", g.caller.Name, "err", err)
		return grant{}, false
	}
	return c.logins.update(secretOf(r), now, func(g *grant) { g.caller.Access, g.checked = access, now })
}
