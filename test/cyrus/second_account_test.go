//go:build cyrus

package cyrus

import (
	"errors"
	"regexp"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/imapline"
)

// docs/guides/backends.md#by-hand: the frontends change to a second account, after which the backends can drop the first.
func TestFrontendsChangeAccount(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 1)
	be := m.Node("be1")
	ok(t, signOn(t, be, m.Admin()), "CREATE user.u1")
	trust := func(accounts string) {
		setOptions(t, be, "proxyservers: "+accounts, "lmtp_admins: "+accounts)
		restartBackend(t, be)
		eventuallyWithin(t, time.Minute, func() error {
			user, err := imapline.Login(m.imap, "u1", m.Password())
			if err != nil { // the frontend has not seen the backend's return yet
				return err
			}
			defer user.Close()

			_, err = user.OK("SELECT INBOX")
			reply := m.deliver(t, "u1", accounts)
			return errors.Join(err, unless(reply.Code == 250, reply.String()))
		})
	}
	trust("murder u4")

	authname := regexp.MustCompile(`(?s)(\[backends\.default\].*?authname = )\S+`)
	editFile(t, m.cluster.Env("F1_CONFIG"), func(s string) string { return authname.ReplaceAllString(s, `${1}"u4"`) })
	if err := m.cluster.Signal("f1", syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	eventuallyWithin(t, time.Minute, func() error {
		ok(t, m.login(t, "u1"), "SELECT INBOX")
		return unless(be.logged(" u4 ") > 0, "no login as the second account")
	})
	m.arrives(t, "u1", "after the reload")
	trust("u4")
}
