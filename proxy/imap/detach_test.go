package imap

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"murder/internal/auth"
)

// changingAccounts are accounts whose lookups fail once changed is set.
type changingAccounts struct {
	auth.AccountSource
	changed atomic.Bool
	err     error
	// newPassword makes lookups succeed instead, with another password.
	newPassword bool
}

func (a *changingAccounts) Lookup(ctx context.Context, user string, c auth.Conn) (auth.Account, error) {
	if a.changed.Load() && a.err != nil {
		return auth.Account{}, a.err
	}
	account, err := a.AccountSource.Lookup(ctx, user, c)
	if a.changed.Load() && a.newPassword {
		account.PasswordID++
	}
	return account, err
}

// What has changed during a restart decides whether the session resumes.
func TestResumeConditions(t *testing.T) {
	const resumed, gone = "n OK ...", "* BYE " + accountGone
	for name, c := range map[string]struct {
		lookup       error
		locked       bool
		newPassword  bool
		lacks        string // a capability
		enable, want string
		command      string
	}{
		"nothing":            {want: resumed},
		"directory is down":  {lookup: auth.ErrUnavailable, want: resumed},
		"disabled":           {lookup: &auth.StateError{State: auth.Disabled}, want: gone},
		"disabled, SELECT":   {lookup: &auth.StateError{State: auth.Disabled}, command: "SELECT INBOX", want: gone},
		"disabled, UNSELECT": {lookup: &auth.StateError{State: auth.Disabled}, command: "UNSELECT", want: gone},
		"locked":             {locked: true, want: gone},
		"new password":       {newPassword: true, want: "* BYE The password has changed..."},
		"no CONDSTORE":       {lacks: " CONDSTORE", want: "* BYE [UNAVAILABLE] Mailbox server has changed..."},
		"no ESEARCH":         {lacks: " ESEARCH", want: "* BYE [UNAVAILABLE] Mailbox server has changed..."},
		"no QRESYNC":         {enable: "QRESYNC", want: "* BYE [UNAVAILABLE] " + errEnable.text},
	} {
		t.Run(name, func(t *testing.T) {
			source := &changingAccounts{AccountSource: accounts(), err: c.lookup, newPassword: c.newPassword}
			attached(t, func(cfg *Config) {
				cfg.Auth = auth.NewMechanisms(auth.Config{Source: auth.Chain(auth.Named{Name: "test", Source: source}), Pause: -1,
					Locked: func(string) bool { return c.locked && source.changed.Load() }})
			}, func(_ *testing.T, r *rig, d *dialogue) {
				b1 := r.stubs["b1"]
				if c.enable != "" {
					d.do("ENABLE " + c.enable)
					b1.fail("ENABLE", `* ENABLED\nTAG OK done`)
				}
				b1.stop()
				synctest.Wait()
				source.changed.Store(true)
				b1.change(func(b *stub) { b.caps = strings.Replace(b.caps, c.lacks, "", 1) })
				b1.start()
				d.send("n " + cmp.Or(c.command, "CHECK"))
				d.expect(c.want)
			})
		})
	}
}

// A current snapshot does not save a session that is dismissed, or has been sent half a response.
func TestLossesThatCloseIdle(t *testing.T) {
	for fault, want := range map[string]string{
		`* BYE [ALERT] Go away\n`:   "* BYE [ALERT] Go away",
		`* 1 FETCH (BODY[] {100}\n`: "* 1 FETCH (BODY[] {100}",
	} {
		attached(t, func(*Config) {}, func(_ *testing.T, r *rig, d *dialogue) {
			r.stubs["b1"].fail("IDLE", `+ go\n`+fault+"THEN-CLOSE")
			d.send("i IDLE")
			d.expect("+ idling")
			d.expect(want)
			d.end()
		})
	}
}

func TestResumeTurnedOff(t *testing.T) {
	attached(t, func(c *Config) { c.ResumeFor = 0 }, func(_ *testing.T, r *rig, d *dialogue) {
		r.stubs["b1"].stop()
		d.expect("* BYE [UNAVAILABLE] Mailbox server lost")
	})
}
