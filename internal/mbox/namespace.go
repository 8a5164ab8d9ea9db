package mbox

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Namespace says how the names of the map look to IMAP clients. All servers of a Murder must agree
// on it, because names travel to the backends as the client wrote them.
type Namespace struct {
	// Alt puts a user's own folders beside INBOX instead of below it. Cyrus: altnamespace.
	Alt bool
	// Dot makes "." the hierarchy separator instead of "/". Cyrus: unixhierarchysep off.
	Dot bool
	// Prefixes of the alternative namespace, without separator; "" means Cyrus's "Other Users",
	// "Shared Folders" and "Alt Folders". Cyrus: userprefix, sharedprefix, altprefix.
	UserPrefix, SharedPrefix, AltPrefix string
	// Virtual keeps the domains of user names apart. Cyrus: virtdomains: userid.
	Virtual bool
	// DefaultDomain is the domain whose names carry none.
	DefaultDomain string
	// CrossDomains shows mailboxes of other domains to users.
	CrossDomains bool
	// OnlyOtherDomains leaves the user's own domain out of such names. Cyrus: crossdomains_onlyother.
	OnlyOtherDomains bool
	// KeepCase keeps the case of user names, but not of their domains. Cyrus: username_tolower off.
	KeepCase bool
	// MagicPlus allows "user+suffix" as an IMAP login name. Cyrus: imapmagicplus.
	MagicPlus bool
	// HideUsers and HideShared omit other users' and shared mailboxes from a user's listings.
	// Cyrus: disable_user_namespace, disable_shared_namespace.
	HideUsers, HideShared bool
	// NonMail are the top-level folders for calendars, contacts and the like; nil means Cyrus's default names.
	NonMail []string
	// Deleted is the top of the tree of deleted mailboxes; "" means "DELETED".
	Deleted string
}

// What is wrong with a name that a client gave.
var (
	ErrBadName = errors.New("invalid mailbox name")
	// ErrNotMailbox means a level of the hierarchy that can never be a mailbox, such as the
	// prefix of other users' mailboxes.
	ErrNotMailbox = errors.New("not a mailbox")
)

// Separator returns the hierarchy separator that clients see.
func (ns Namespace) Separator() byte {
	if ns.Dot {
		return '.'
	}
	return '/'
}

// maxUserID is the longest user id in octets. Cyrus: retbuf in auth_unix.c.
const maxUserID = 80

// Canonical returns the user id for a login name: lower case, without blanks around it and without the default
// domain, which "%" may separate too.
//
// Cyrus: canonify_userid and auth_canonifyid, with username_tolower, which is on unless configured otherwise; libsasl
// drops the blanks.
func (ns Namespace) Canonical(login string) (UserID, error) {
	name := strings.Trim(login, " ")
	if !ns.KeepCase {
		name = strings.ToLower(name)
	}
	if ns.Virtual {
		if i := strings.LastIndexByte(name, '%'); i >= 0 && !strings.Contains(name, "@") {
			name = name[:i] + "@" + name[i+1:]
		}
	}
	for i := 0; i < len(name); i++ {
		if c := name[i]; c < ' ' || c >= 0x7f || strings.IndexByte(`/!*%"\&:?`, c) >= 0 {
			return "", badOctet(name, i)
		}
	}
	if ns.Virtual {
		local, domain := cutDomain(name)
		if strings.EqualFold(domain, ns.DefaultDomain) || domain == "" {
			name = strings.TrimRight(local, " ")
		} else if ns.KeepCase {
			name = local + "@" + strings.ToLower(domain)
		}
	}
	if name == "" || len(name) > maxUserID {
		return "", fmt.Errorf("user name has %d bytes: want 1 to %d", len(name), maxUserID)
	}
	return UserID(name), nil
}

// CutPlus splits an IMAP login name into the user and the "+suffix", which ends at the domain.
//
// Cyrus: imapd_canon_user.
func (ns Namespace) CutPlus(login string) (user, suffix string) {
	i := strings.IndexByte(login, '+')
	if i < 0 || !ns.MagicPlus {
		return login, ""
	}
	end := len(login)
	if at := strings.IndexByte(login[i:], '@'); at >= 0 && ns.Virtual {
		end = i + at
	}
	return login[:i] + login[end:], login[i:end]
}

// badOctet says what is wrong with a user name, in words where there are some.
func badOctet(name string, i int) error {
	if name[i] >= 0x80 {
		return errors.New("user names must be ASCII")
	}
	return fmt.Errorf("user names cannot contain %q", name[i:i+1])
}

// Inbox returns the internal name of a user's INBOX.
func (ns Namespace) Inbox(user UserID) Name {
	local, domain := string(user), ""
	if ns.Virtual {
		local, domain = cutDomain(local)
	}
	return ns.qualify(domain, "user."+strings.ReplaceAll(local, ".", "^"))
}

// Owner returns the user whose tree n lies in, and false for a shared name.
func (ns Namespace) Owner(n Name) (UserID, bool) {
	part, ok := n.User()
	if !ok {
		return "", false
	}
	user := strings.ReplaceAll(part, "^", ".")
	if domain, _ := n.Split(); domain != "" {
		user += "@" + domain
	}
	return UserID(user), true
}

// SyncOwner returns the user with whose changes Cyrus replicates a mailbox, or "" if it is shared. That includes a deleted folder
// (mboxname.c, mbname_from_intname).
func (ns Namespace) SyncOwner(n Name) UserID {
	if domain, local := n.Split(); ns.IsDeleted(n) {
		_, rest, _ := strings.Cut(string(local), ".")
		n = Name(strings.TrimPrefix(domain+"!", "!") + rest)
	}
	user, _ := ns.Owner(n)
	return user
}

// IsDeleted reports whether n is the leftover of a delayed deletion.
func (ns Namespace) IsDeleted(n Name) bool {
	_, local := n.Split()
	top, _, _ := strings.Cut(string(local), ".")
	return top == ns.deleted()
}

var defaultNonMail = []string{"#calendars", "#addressbooks", "#drive", "#notifications", "#sieve",
	"#jmap", "#jmapnotification", "#jmapsubmission", "#jmappushsubscription"}

// IsMail reports whether a mailbox holds mail. The map has no mailbox types, so the name decides.
//
// Cyrus: mboxname_iscalendarmailbox and the like compare the first level below the user, or of a shared name.
func (ns *Namespace) IsMail(n Name) bool {
	_, local := n.Split()
	folder := string(local)
	if rest, ok := strings.CutPrefix(folder, "user."); ok {
		_, folder, _ = strings.Cut(rest, ".")
	}
	top, _, _ := strings.Cut(folder, ".")
	return top == "" || !slices.Contains(ns.nonMail(), strings.ReplaceAll(top, "^", "."))
}

// NonMailRoots returns the top folders for a user's calendars, contacts, scripts and other uploads. They need not exist.
func (ns *Namespace) NonMailRoots(inbox Name) (roots []Name) {
	for _, top := range ns.nonMail() {
		if top != "" {
			roots = append(roots, inbox+"."+Name(strings.ReplaceAll(top, ".", "^")))
		}
	}
	return roots
}

func (ns *Namespace) nonMail() []string {
	if ns.NonMail == nil {
		return defaultNonMail
	}
	return ns.NonMail
}

func (ns Namespace) deleted() string      { return orElse(ns.Deleted, "DELETED") }
func (ns Namespace) userPrefix() string   { return orElse(ns.UserPrefix, "Other Users") }
func (ns Namespace) sharedPrefix() string { return orElse(ns.SharedPrefix, "Shared Folders") }
func (ns Namespace) altPrefix() string    { return orElse(ns.AltPrefix, "Alt Folders") }

func (ns Namespace) qualify(domain, local string) Name {
	if domain == "" || domain == ns.DefaultDomain {
		return Name(local)
	}
	return Name(domain + "!" + local)
}

// Viewer translates names for one user. It is a value; make one for each login.
type Viewer struct {
	ns     *Namespace
	user   UserID
	inbox  Name
	domain string
	admin  bool
	utf8   bool
}

// View returns the viewer for a user. Administrators see every name from the top, whatever the
// namespace of users. With utf8 the client's form of names is UTF-8 (RFC 6855, RFC 9051), otherwise
// modified UTF-7. The viewer goes by ns, which must not be changed.
func (ns *Namespace) View(user UserID, admin, utf8 bool) Viewer {
	v := Viewer{ns: ns, user: user, inbox: ns.Inbox(user), admin: admin, utf8: utf8}
	v.domain, _ = v.inbox.Split()
	return v
}

// Inbox returns the internal name of the viewer's own INBOX.
func (v Viewer) Inbox() Name { return v.inbox }

// Separator returns the hierarchy separator.
func (v Viewer) Separator() byte { return v.ns.Separator() }

// Prefixes returns the first levels below which the viewer finds other users' and shared mailboxes:
// the NAMESPACE answer (RFC 2342).
func (v Viewer) Prefixes() (other, shared string) {
	if v.alt() {
		return v.ns.userPrefix(), v.ns.sharedPrefix()
	}
	return "user", ""
}

// Hides reports whether the viewer's listings omit other users' mailboxes, and shared ones.
func (v Viewer) Hides() (other, shared bool) {
	return v.ns.HideUsers && !v.admin, v.ns.HideShared && !v.admin
}

// Personal returns the prefix of the viewer's own folders with its separator, and false if the
// viewer, an administrator, has no names of his own.
func (v Viewer) Personal() (string, bool) {
	switch {
	case v.admin:
		return "", false
	case v.ns.Alt:
		return "", true
	}
	return "INBOX" + string(v.Separator()), true
}

// alt reports whether the viewer's names are those of the alternative namespace, which
// administrators never see.
func (v Viewer) alt() bool { return v.ns.Alt && !v.admin }

// NoInferiors reports whether n is the viewer's own folder named INBOX in the alternative namespace. Its children
// appear below the real INBOX.
func (v Viewer) NoInferiors(n Name) bool {
	parent, ok := strings.CutSuffix(string(n), ".INBOX")
	return ok && v.alt() && Name(parent) == v.inbox
}

// Owns reports whether n is the viewer's INBOX or lies below it.
func (v Viewer) Owns(n Name) bool {
	rest, ok := strings.CutPrefix(string(n), string(v.inbox))
	return ok && (rest == "" || rest[0] == '.')
}

// Internal translates a name that the client wrote. The errors are ErrBadName and ErrNotMailbox;
// both mean that no such mailbox can exist for this viewer.
func (v Viewer) Internal(e Extern) (Name, error) {
	s, err := v.wire(string(e))
	if err != nil {
		return "", err
	}
	domain := v.domain
	if v.admin && v.ns.Virtual {
		if local, d := cutDomain(s); d != "" {
			s, domain = local, d
		}
	}
	if strings.Contains(domain, "!") {
		return "", ErrBadName
	}
	// Cyrus: empty parts are skipped.
	parts := strings.FieldsFunc(s, func(r rune) bool { return r == rune(v.Separator()) })
	var n Name
	if len(parts) == 0 {
		return "", ErrNotMailbox
	} else if len(parts) == 1 && strings.EqualFold(parts[0], "INBOX") {
		return v.inbox, nil
	} else if v.alt() {
		n, err = v.fromAlt(parts)
	} else {
		n, err = v.fromPlain(parts, domain)
	}
	if err != nil {
		return "", err
	}
	// The first "!" of an internal name ends the domain, so only a name in a domain can have more.
	// Cyrus: mboxname_policycheck.
	if own := strings.Count(s, "!"); n.Validate() != nil || own > 0 && strings.Count(string(n), "!") == own {
		return "", ErrBadName
	}
	return n, nil
}

// wire returns the modified UTF-7 form of what the client wrote, checked.
func (v Viewer) wire(s string) (string, error) {
	if s == "" || len(s) > MaxNameLen {
		return "", ErrBadName
	}
	var err error
	if v.utf8 {
		s, err = EncodeUTF7(s)
	} else {
		_, err = DecodeUTF7(s)
	}
	// "^" stands for a dot inside; a client's own could not come back as it was.
	if err != nil || !v.ns.Dot && strings.Contains(s, "^") {
		return "", ErrBadName
	}
	return s, nil
}

func (v Viewer) fromAlt(parts []string) (Name, error) {
	switch first := parts[0]; {
	case strings.EqualFold(first, "INBOX"):
		return v.inbox + "." + Name(v.join(append([]string{"INBOX"}, parts[1:]...))), nil
	case first == v.ns.altPrefix() && len(parts) > 1:
		return v.inbox + "." + Name(v.join(parts[1:])), nil
	case first == v.ns.userPrefix() && len(parts) > 1:
		return v.ofUser(parts[1:])
	case first == v.ns.sharedPrefix() && len(parts) > 1:
		top, domain, ok := v.cutCrossDomain(parts[1])
		if !ok || top == "user" || top == v.ns.deleted() {
			return "", ErrNotMailbox
		}
		return v.ns.qualify(domain, v.join(append([]string{top}, parts[2:]...))), nil
	case first == v.ns.altPrefix() || first == v.ns.userPrefix() || first == v.ns.sharedPrefix():
		return "", ErrNotMailbox
	}
	return v.inbox + "." + Name(v.join(parts)), nil
}

func (v Viewer) fromPlain(parts []string, domain string) (Name, error) {
	switch first := parts[0]; {
	case strings.EqualFold(first, "INBOX"):
		return v.inbox + "." + Name(v.join(parts[1:])), nil
	case first == "user" && len(parts) == 1:
		return "", ErrNotMailbox
	case first == "user" && !v.admin:
		return v.ofUser(parts[1:])
	case first == v.ns.deleted() && !v.admin:
		return "", ErrNotMailbox
	}
	return v.ns.qualify(domain, v.join(parts)), nil
}

// ofUser translates USER[@DOMAIN], FOLDER... of another user.
func (v Viewer) ofUser(parts []string) (Name, error) {
	user, domain, ok := v.cutCrossDomain(parts[0])
	if !ok || v.ns.Virtual && strings.Contains(user, "@") {
		return "", ErrNotMailbox
	}
	return v.ns.qualify(domain, "user."+v.join(append([]string{user}, parts[1:]...))), nil
}

// cutCrossDomain splits the first level below a prefix into its name and the domain that it means.
//
// Cyrus: mbname_from_extname. With crossdomains, a name without a domain is in the default domain.
func (v Viewer) cutCrossDomain(level string) (name, domain string, ok bool) {
	if !v.ns.Virtual || !v.ns.CrossDomains {
		return level, v.domain, true
	}
	name, domain = cutDomain(level)
	if domain == "" && v.ns.OnlyOtherDomains {
		domain = v.domain
	}
	return name, strings.ReplaceAll(domain, "^", "."), name != "" && !strings.Contains(domain, "!")
}

// crossDomain returns the "@domain" that follows the first level below a prefix, or "".
//
// Cyrus: mbname_extname.
func (v Viewer) crossDomain(domain string) string {
	shown := orElse(domain, v.ns.DefaultDomain)
	if !v.ns.Virtual || !v.ns.CrossDomains || v.ns.OnlyOtherDomains && domain == v.domain || shown == "" {
		return ""
	}
	if v.ns.Dot {
		shown = strings.ReplaceAll(shown, ".", "^")
	}
	return "@" + shown
}

// join makes components of the client's form an internal name.
func (v Viewer) join(parts []string) string {
	s := strings.Join(parts, "\x00")
	if !v.ns.Dot {
		s = strings.ReplaceAll(s, ".", "^")
	}
	return strings.ReplaceAll(s, "\x00", ".")
}

// External translates an internal name; false means that the viewer has no name for it. It does
// not ask for rights.
func (v Viewer) External(n Name) (Extern, bool) {
	domain, local := n.Split()
	var s string
	ok := true
	if v.admin {
		s = v.show(string(local))
		if domain != v.domain {
			s += "@" + orElse(domain, v.ns.DefaultDomain)
		}
	} else {
		s, ok = v.userForm(n, domain, string(local))
	}
	if ok && v.utf8 {
		text, err := DecodeUTF7(s)
		return Extern(text), err == nil
	}
	return Extern(s), ok
}

func (v Viewer) userForm(n Name, domain, local string) (string, bool) {
	sep := string(v.Separator())
	if v.Owns(n) {
		if n == v.inbox {
			return "INBOX", true
		}
		rest := string(n[len(v.inbox)+1:])
		if !v.ns.Alt {
			return "INBOX" + sep + v.show(rest), true
		}
		return v.ownAlt(rest), true
	}
	top, below, deep := strings.Cut(local, ".")
	switch {
	case top == v.ns.deleted() || domain != v.domain && !v.ns.CrossDomains:
		return "", false
	case top == "user" && !deep:
		return "", false
	case top != "user" && v.ns.Alt:
		return v.ns.sharedPrefix() + sep + v.show(top) + v.crossDomain(domain) + v.show(local[len(top):]), true
	case top != "user" && domain != v.domain:
		return "", false // a shared name has no place for a domain
	case top != "user":
		return v.show(local), true
	}
	user, folder, deep := strings.Cut(below, ".")
	s := orElse(v.otherPrefix(), "user") + sep + v.show(user) + v.crossDomain(domain)
	if deep {
		s += sep + v.show(folder)
	}
	return s, true
}

func (v Viewer) otherPrefix() string { other, _ := v.Prefixes(); return other }

// ownAlt gives the form of a folder of the viewer's own in the alternative namespace, where INBOX
// and the prefixes are taken.
func (v Viewer) ownAlt(rest string) string {
	sep := string(v.Separator())
	shown := v.show(rest)
	first, below, deep := strings.Cut(shown, sep)
	switch {
	case first == "INBOX" && deep:
		return "INBOX" + sep + below
	case strings.EqualFold(first, "INBOX"), first == v.ns.altPrefix(), first == v.ns.userPrefix(), first == v.ns.sharedPrefix():
		return v.ns.altPrefix() + sep + shown
	}
	return shown
}

// show writes internal separators and dots as clients see them.
func (v Viewer) show(local string) string {
	if v.ns.Dot {
		return local
	}
	return unixSep.Replace(local)
}

var unixSep = strings.NewReplacer(".", "/", "^", ".")

// cutDomain splits at the last "@"; the domain is "" if there is none.
func cutDomain(s string) (local, domain string) {
	if i := strings.LastIndexByte(s, '@'); i >= 0 {
		return s[:i], s[i+1:]
	}
	return s, ""
}

func orElse(s, def string) string {
	if s == "" {
		return def
	}
	return s
}
