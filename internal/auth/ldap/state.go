package ldap

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
)

// A stateRule says when an attribute blocks an account. A directory enforces such attributes at a bind at most, and
// never in a search, so app passwords, tokens, tickets and certificates depend on these rules.
type stateRule struct {
	attribute string
	state     auth.State
	applies   func(value string, now time.Time) bool
}

var stateRules = []stateRule{
	// Active Directory. MS-ADTS 2.2.16: ADS_UF_ACCOUNT_DISABLE is 0x2.
	{"userAccountControl", auth.Disabled, hasFlag(0x2)},
	{"msDS-UserAccountDisabled", auth.Disabled, isTrue}, // AD LDS
	{"accountExpires", auth.Expired, func(v string, now time.Time) bool {
		// 100 ns since 1601. 0 and the largest value mean never.
		const secondsFrom1601To1970 = 11_644_473_600
		return number(v) > 0 && number(v)/10_000_000-secondsFrom1601To1970 <= now.Unix()
	}},
	// 389 Directory Server and FreeIPA (ipa_pwd_extop, prepost.c).
	{"nsAccountLock", auth.Disabled, isTrue},
	{"krbPrincipalExpiration", auth.Expired, hasPassed},
	// shadow(5): days since 1970. 0 is ambiguous there, and -1 is common for never.
	{"shadowExpire", auth.Expired, func(v string, now time.Time) bool { return number(v) > 0 && number(v) <= now.Unix()/86400 }},
	// slapo-ppolicy(5).
	{"pwdStartTime", auth.Disabled, isFuture},
	{"pwdEndTime", auth.Expired, hasPassed},
	{lockedTime, auth.Locked, func(v string, _ time.Time) bool { return strings.HasPrefix(v, "00000101") }},
}

// Attributes that need more than a stateRule.
const (
	computedFlags  = "msDS-User-Account-Control-Computed"
	lockedTime     = "pwdAccountLockedTime"
	policySubentry = "pwdPolicySubentry"
	delayEnd       = "pwdAccountTmpLockoutEnd"
	unlockTime     = "accountUnlockTime"
	retryCount     = "passwordRetryCount"
	passwordExpiry = "krbPasswordExpiration"
	passwordReset  = "pwdReset" // a bind reports it in a response control
)

// lockout in ignore_state stands for every lock that follows wrong passwords. Anybody can cause one, so a site may
// want it to block only the password. An administrator's lock, which OpenLDAP keeps in the same attribute, still counts.
const lockout = "lockout"

// maxPolicies is how many password policies are compared when it is unknown which one applies.
const maxPolicies = 100

// stateAttributes returns the attributes to read from a user's entry.
func stateAttributes() []string {
	list := []string{computedFlags, policySubentry, delayEnd, unlockTime, retryCount, passwordExpiry, passwordReset}
	for _, rule := range stateRules {
		list = append(list, rule.attribute)
	}
	return list
}

func (s *Source) ignores(attribute string) bool {
	return slices.ContainsFunc(s.cfg.IgnoreState, func(a string) bool { return strings.EqualFold(a, attribute) })
}

// stateValue returns the value of an attribute, or "" if ignore_state lists it.
func (s *Source) stateValue(entry *ldap.Entry, attribute string) string {
	if value := entry.GetEqualFoldAttributeValue(attribute); value != "" && !s.ignores(attribute) {
		return value
	}
	return ""
}

// state returns the state of an account and the attribute that sets it. skipLockout leaves out a lock that follows
// wrong passwords.
func (s *Source) state(ctx context.Context, entry *ldap.Entry, skipLockout bool) (auth.State, string, error) {
	now := time.Now()
	for _, rule := range stateRules {
		if value := s.stateValue(entry, rule.attribute); value != "" && rule.applies(value, now) {
			return rule.state, rule.attribute, nil
		}
	}
	if skipLockout {
		return auth.Active, "", nil
	}
	// MS-ADTS 3.1.1.4.5.17: ADS_UF_LOCKOUT is 0x10. It allows for the lockout duration, which lockoutTime does not.
	if hasFlag(0x10)(s.stateValue(entry, computedFlags), now) {
		return auth.Locked, computedFlags, nil
	}
	// 389 Directory Server, check_account_lock: time 0 means until an administrator resets the count.
	if until := s.stateValue(entry, unlockTime); number(s.stateValue(entry, retryCount)) > 0 && (isFuture(until, now) || strings.HasPrefix(until, "19700101")) {
		return auth.Locked, unlockTime, nil
	}
	if locked, detail, err := s.lockedByPolicy(ctx, entry, now); locked || err != nil {
		return auth.Locked, detail, err
	}
	return auth.Active, "", nil
}

// lockedByPolicy follows account_locked in OpenLDAP's ppolicy.c. pwdAccountLockedTime stays in the entry after the
// lockout has ended, so the policy's duration decides. The default policy is named only in the server's configuration:
// without password_policy, the account is locked as long as any policy would lock it.
func (s *Source) lockedByPolicy(ctx context.Context, entry *ldap.Entry, now time.Time) (locked bool, detail string, err error) {
	since, ok := parseTime(s.stateValue(entry, lockedTime))
	if !ok || since.After(now) {
		return false, "", nil
	}
	q, detail := entryQuery(entry.GetEqualFoldAttributeValue(policySubentry), "pwdLockout", "pwdLockoutDuration"), lockedTime
	if q.base == "" {
		q.base = s.cfg.PasswordPolicy
	}
	guessed := q.base == ""
	if guessed {
		q.scope, q.filter, q.limit = ldap.ScopeWholeSubtree, "(objectClass=pwdPolicy)", maxPolicies
		if q.base, err = s.namingContext(ctx); err != nil {
			return false, "", err
		}
	}
	policies, err := s.searchVisible(ctx, q)
	if err != nil {
		return false, "", err
	}
	if len(policies) == 0 {
		return true, detail + "; its duration is unknown: let bind_dn read the password policy", nil
	}
	locking := 0
	for _, policy := range policies {
		seconds := number(policy.GetEqualFoldAttributeValue("pwdLockoutDuration"))
		if isTrue(policy.GetEqualFoldAttributeValue("pwdLockout"), now) && (seconds == 0 || now.Unix()-since.Unix() < seconds) {
			locking++
		}
	}
	if locking < len(policies) {
		detail += "; if the lockout has ended, set password_policy"
	}
	return locking > 0, detail, nil
}

// adReason finds the reason in Active Directory's text: "..., comment: AcceptSecurityContext error, data 532, v4563".
var adReason = regexp.MustCompile(`\bdata ([0-9a-f]{3,4})\b`)

// adRefusals are the reasons other than a wrong password, by Windows error code: MS-ERREF 2.2.
var adRefusals = map[string]error{
	"52f": &auth.StateError{State: auth.Locked, Detail: "account restriction, data 52f"},
	"530": &auth.StateError{State: auth.Locked, Detail: "outside the logon hours, data 530"},
	"531": &auth.StateError{State: auth.Locked, Detail: "not from this workstation, data 531"},
	"533": &auth.StateError{State: auth.Disabled, Detail: "data 533"},
	"701": &auth.StateError{State: auth.Expired, Detail: "data 701"},
	"775": &auth.StateError{State: auth.Locked, Detail: "data 775"},
	"532": fmt.Errorf("%w: password expired (data 532)", auth.ErrExpired),
	"773": fmt.Errorf("%w: password must be changed (data 773)", auth.ErrExpired),
}

// bindRefusal returns why a user's bind does not log the user in, or nil if it does.
func (s *Source) bindRefusal(ctx context.Context, entry *ldap.Entry, controls []ldap.Control, err error) error {
	if errors.Is(err, auth.ErrUnavailable) {
		return err
	}
	// draft-behera-ldap-password-policy section 6.2. Only a client with the right password is told that it has expired.
	if policy, ok := ldap.FindControl(controls, ldap.ControlTypeBeheraPasswordPolicy).(*ldap.ControlBeheraPasswordPolicy); ok {
		switch {
		case policy.Error == ldap.BeheraPasswordExpired:
			return auth.ErrExpired
		case policy.Error == ldap.BeheraAccountLocked:
			return &auth.StateError{State: auth.Locked, Detail: "password policy"}
		case policy.Error == ldap.BeheraChangeAfterReset && !s.ignores(passwordReset):
			return fmt.Errorf("%w: password must be changed (%s)", auth.ErrExpired, passwordReset)
		}
	}
	var answer *ldap.Error
	switch {
	case err == nil:
		if hasPassed(s.stateValue(entry, passwordExpiry), time.Now()) { // FreeIPA accepts the bind so that it can be changed
			return fmt.Errorf("%w (%s)", auth.ErrExpired, passwordExpiry)
		}
		return nil
	case hasCode(err, ldap.LDAPResultInvalidCredentials):
		if found := adReason.FindStringSubmatch(err.Error()); found != nil && adRefusals[found[1]] != nil {
			return adRefusals[found[1]]
		}
		return s.refusalByState(ctx, entry, auth.ErrRejected)
	// 389 Directory Server and FreeIPA: 53 for an inactive, expired or locked account, 19 after too many wrong passwords.
	case hasCode(err, ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultConstraintViolation) && errors.As(err, &answer):
		return s.refusalByState(ctx, entry, &auth.StateError{State: auth.Locked, Detail: strings.TrimSpace(answer.Error())})
	// An entry without a password gives 48, one that may not bind 50.
	case hasCode(err, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultInsufficientAccessRights):
		return s.refusalByState(ctx, entry, fmt.Errorf("%w: %w", auth.ErrRejected, err))
	}
	return fmt.Errorf("%w: binding as %s: %w", auth.ErrUnavailable, entry.DN, err)
}

// refusalByState explains a refused bind by the entry, if it can. Without ppolicy_use_lockout, slapd refuses a locked
// account as it does a wrong password, and the right password must not be cached as wrong.
func (s *Source) refusalByState(ctx context.Context, entry *ldap.Entry, otherwise error) error {
	state, detail, err := s.state(ctx, entry, false)
	switch {
	case err != nil:
		return err
	case state != auth.Active:
		return &auth.StateError{State: state, Detail: detail}
	case isFuture(s.stateValue(entry, delayEnd), time.Now()): // pwdMinDelay delays passwords only
		return &auth.StateError{State: auth.Locked, Detail: delayEnd}
	}
	return otherwise
}

// number returns 0 for a value that is not an integer.
func number(value string) int64 {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func hasFlag(flag int64) func(string, time.Time) bool {
	return func(value string, _ time.Time) bool { return number(value)&flag != 0 }
}

func isTrue(value string, _ time.Time) bool { return strings.EqualFold(value, "true") }

// parseTime reads a Generalized Time: RFC 4517 section 3.3.13.
func parseTime(value string) (time.Time, bool) {
	if value == "" {
		return time.Time{}, false
	}
	t, err := ber.ParseGeneralizedTime([]byte(value))
	return t, err == nil
}

// hasPassed is false for time 0, by which Kerberos means never.
func hasPassed(value string, now time.Time) bool {
	t, ok := parseTime(value)
	return ok && t.Unix() != 0 && !t.After(now)
}

func isFuture(value string, now time.Time) bool {
	t, ok := parseTime(value)
	return ok && t.After(now)
}
