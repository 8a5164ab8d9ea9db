package ldap

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
	"murder/test/kit/safety"
)

func timeIn(d time.Duration) string { return time.Now().Add(d).UTC().Format("20060102150405Z") }

func policy(cn string, more ...string) string {
	return "dn: cn=" + cn + "\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\n" + strings.Join(more, "\n")
}

// stateOf returns the state that a login would be refused for.
func stateOf(t *testing.T, a auth.Account, err error) auth.State {
	t.Helper()
	if err == nil {
		return a.State
	}
	if auth.StateOf(err) == auth.Active {
		t.Errorf("not a refusal for the account's state: %v", err)
	}
	return auth.StateOf(err)
}

// A lookup and a password check agree on the state of an account.
func TestAccountState(t *testing.T) {
	t.Parallel()
	const hourly = "\npwdPolicySubentry: cn=hourly," + authtest.Base
	today := time.Now().Unix() / 86400
	cases := []struct {
		lines string
		want  auth.State
	}{
		{"description: nothing special", auth.Active},
		{"pwdAccountLockedTime: 000001010000Z", auth.Locked},
		{"pwdAccountLockedTime: " + timeIn(-48*time.Hour), auth.Locked}, // the default policy has no duration
		{"pwdAccountLockedTime: " + timeIn(-time.Minute) + hourly, auth.Locked},
		{"pwdAccountLockedTime: " + timeIn(-2*time.Hour) + hourly, auth.Active},
		{"pwdAccountLockedTime: " + timeIn(time.Hour), auth.Active},
		{"pwdAccountLockedTime: " + timeIn(-time.Minute) + "\npwdPolicySubentry: cn=services," + authtest.Base, auth.Active}, // pwdLockout: FALSE
		{"pwdStartTime: " + timeIn(time.Hour), auth.Disabled},
		{"pwdEndTime: " + timeIn(-time.Hour), auth.Expired},
		{"pwdStartTime: " + timeIn(-time.Hour) + "\npwdEndTime: " + timeIn(time.Hour), auth.Active},
		{"nsAccountLock: TRUE", auth.Disabled},
		{"nsAccountLock: true", auth.Disabled},
		{"nsAccountLock: False", auth.Active},
		{"krbPrincipalExpiration: " + timeIn(-time.Hour), auth.Expired},
		{"krbPrincipalExpiration: " + timeIn(time.Hour), auth.Active},
		{"krbPrincipalExpiration: 19700101000000Z", auth.Active},
		{fmt.Sprint("shadowExpire: ", today), auth.Expired},
		{"shadowExpire: 1", auth.Expired},
		{fmt.Sprint("shadowExpire: ", today+2), auth.Active},
		{"shadowExpire: -1", auth.Active},
		{"shadowExpire: 0", auth.Active},
	}
	entries := []string{policy("hourly", "pwdLockout: TRUE", "pwdLockoutDuration: 3600")}
	for i, c := range cases {
		entries = append(entries, authtest.Person(fmt.Sprint("u", i), "objectClass: extensibleObject", c.lines))
	}
	cfg := settings(t, authtest.StartSlapd(t, "", entries...))
	s := open(t, cfg)
	cfg.IgnoreState = []string{"SHADOWEXPIRE"}
	lenient := open(t, cfg)
	for i, c := range cases {
		user := fmt.Sprint("u", i)
		if a, err := s.Lookup(t.Context(), user, imap); err != nil || a.State != c.want {
			t.Errorf("lookup with %q: %v, want %v: %v", c.lines, a.State, c.want, err)
		}
		if a, err := s.Verify(t.Context(), user, user+"-pw", imap); stateOf(t, a, err) != c.want {
			t.Errorf("password with %q: %v, want %v: %v", c.lines, a.State, c.want, err)
		}
		if a, err := lenient.Lookup(t.Context(), user, imap); err != nil || (a.State == auth.Active) != (c.want == auth.Active || strings.HasPrefix(c.lines, "shadow")) {
			t.Errorf("ignore_state with %q: %v: %v", c.lines, a.State, err)
		}
	}
	wantWarning(t, s, "expired, so refused with every credential (unless ignore_state lists shadowExpire): uid=u16,")
}

// The attributes of servers other than OpenLDAP.
func TestStateAttributes(t *testing.T) {
	fileTime := func(d time.Duration) string {
		return fmt.Sprint((time.Now().Add(d).Unix() + 11_644_473_600) * 10_000_000)
	}
	for _, c := range []struct {
		attribute, value string
		want             auth.State
	}{
		{"userAccountControl", "512", auth.Active}, {"userAccountControl", "514", auth.Disabled}, {"userAccountControl", "66050", auth.Disabled},
		{"accountExpires", "0", auth.Active}, {"accountExpires", "9223372036854775807", auth.Active},
		{"accountExpires", fileTime(time.Hour), auth.Active}, {"accountExpires", fileTime(-time.Hour), auth.Expired},
		{"msDS-User-Account-Control-Computed", "16", auth.Locked}, {"msDS-User-Account-Control-Computed", "8388608", auth.Active}, // password expired
		{"accountUnlockTime", timeIn(time.Hour), auth.Locked}, {"accountUnlockTime", timeIn(-time.Hour), auth.Active}, {"accountUnlockTime", "19700101000000Z", auth.Locked},
	} {
		entry := ldap.NewEntry("uid=alice", map[string][]string{c.attribute: {c.value}, "passwordRetryCount": {"3"}})
		if got, _, err := new(Source).state(t.Context(), entry, false); got != c.want || err != nil {
			t.Errorf("%s: %s is %v, want %v: %v", c.attribute, c.value, got, c.want, err)
		}
	}
}

// The default policy's DN is not in the directory.
func TestLockoutUnderDefaultPolicy(t *testing.T) {
	t.Parallel()
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice", "pwdAccountLockedTime: "+timeIn(-2*time.Hour)))
	cfg := settings(t, slapd)
	check := func(when string, want auth.State, detail string) {
		t.Helper()
		if a, err := open(t, cfg).Lookup(t.Context(), "alice", imap); err != nil || a.State != want || !strings.Contains(a.StateDetail, detail) {
			t.Errorf("%s: %v (%s), want %v: %v", when, a.State, a.StateDetail, want, err)
		}
	}
	slapd.Set("cn=policy", "pwdLockoutDuration", "3600")
	check("ended under every policy", auth.Active, "")
	slapd.Add(policy("strict", "pwdLockout: TRUE"))
	check("the policies disagree", auth.Locked, "set password_policy")
	cfg.PasswordPolicy = "cn=policy," + authtest.Base
	check("with password_policy", auth.Active, "")
	cfg.PasswordPolicy = "cn=hidden," + authtest.Base
	check("the policy cannot be read", auth.Locked, "let bind_dn read")
}

// A bind can succeed although the password is good only for changing it. Other credentials still work.
func TestPasswordMustBeChanged(t *testing.T) {
	t.Parallel()
	cfg := settings(t, authtest.StartSlapd(t, "", policy("change", "pwdMustChange: TRUE"), authtest.Person("alice"),
		authtest.Person("reset", "pwdPolicySubentry: cn=change,"+authtest.Base, "pwdReset: TRUE"),
		authtest.Person("ipa", "objectClass: extensibleObject", "krbPasswordExpiration: "+timeIn(-time.Hour))))
	s := open(t, cfg)
	cfg.IgnoreState = []string{"pwdReset", "krbPasswordExpiration"}
	lenient := open(t, cfg)
	for _, user := range []string{"reset", "ipa"} {
		if _, err := s.Verify(t.Context(), user, user+"-pw", imap); !errors.Is(err, auth.ErrExpired) {
			t.Errorf("%s: %v", user, err)
		}
		if _, err := s.Verify(t.Context(), "alice", "alice-pw", imap); err != nil {
			t.Errorf("the next user of the connection: %v", err)
		}
		if _, err := s.Verify(t.Context(), user, "wrong", imap); !errors.Is(err, auth.ErrRejected) || errors.Is(err, auth.ErrExpired) {
			t.Errorf("%s with a wrong password: %v", user, err)
		}
		if a, err := s.Lookup(t.Context(), user, imap); err != nil || a.State != auth.Active {
			t.Errorf("lookup of %s: %v %v", user, a.State, err)
		}
		if _, err := lenient.Verify(t.Context(), user, user+"-pw", imap); err != nil {
			t.Errorf("%s with ignore_state: %v", user, err)
		}
	}
	wantWarning(t, s, "password must be changed (unless ignore_state lists pwdReset): uid=reset,")
}

// A site can keep other credentials working while somebody guesses a password, and still lock accounts itself.
func TestIgnoredLockout(t *testing.T) {
	t.Parallel()
	cfg := settings(t, authtest.StartSlapd(t, "",
		authtest.Person("guessed", "pwdAccountLockedTime: "+timeIn(-time.Minute)), authtest.Person("barred", "pwdAccountLockedTime: 000001010000Z")))
	cfg.IgnoreState = []string{"lockout"}
	s := open(t, cfg)
	for user, want := range map[string]auth.State{"guessed": auth.Active, "barred": auth.Locked} {
		if a, err := s.Lookup(t.Context(), user, imap); err != nil || a.State != want {
			t.Errorf("lookup of %s: %v, want %v: %v", user, a.State, want, err)
		}
		if _, err := s.Verify(t.Context(), user, user+"-pw", imap); auth.StateOf(err) != auth.Locked {
			t.Errorf("%spassword of %s: %v", safety.If(err == nil), user, err)
		}
	}
	if got := s.Warnings(t.Context()); len(got) != 1 || strings.Contains(got[0], "guessed") {
		t.Errorf("warnings: %q", got)
	}
}
