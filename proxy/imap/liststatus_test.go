package imap

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

const listStatus = `LIST "" * RETURN (STATUS (MESSAGES))`

// withFolders runs a test in which alice has 150 more folders, f0 to f149, on a backend with some mailboxes of others.
func withFolders(t *testing.T, others int, test func(t *testing.T, r *rig, b1 *stub, d *dialogue)) {
	inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.SpecialUse = true }}}, func(t *testing.T, r *rig) {
		b1 := r.stubs["b1"]
		for i := range 150 {
			b1.add(mbox.Name(fmt.Sprint("user.alice.f", i)), "alice\tlr\t")
			b1.subs["alice"] = append(b1.subs["alice"], fmt.Sprint("f", i))
		}
		for i := range others {
			r.dir.set(mbox.Name(fmt.Sprint("user.u", i)), "b1!default", "")
		}
		synctest.Wait()
		test(t, r, b1, r.login("A", "alice"))
	})
}

// reportOf is a response to LIST in which each folder has 7 messages. STATUS reports the real number.
func reportOf(names ...string) string {
	for i := range 150 {
		names = append(names, fmt.Sprint("f", i))
	}
	var text strings.Builder
	for _, name := range names {
		use := map[string]string{"f1": ` \Sent`}[name]
		fmt.Fprintf(&text, `* LIST (\HasNoChildren%s) "/" %s\n* STATUS %[2]s (MESSAGES 7)\n`, use, name)
	}
	return text.String() + "TAG OK done"
}

// received returns the commands with a verb that alice has sent to a backend, and forgets all.
func (b *stub) received(verbs ...string) (list []string) {
	for _, c := range b.commands() {
		c, _ = strings.CutPrefix(c, "alice: ")
		if verb, _, _ := strings.Cut(c, " "); slices.Contains(verbs, verb) {
			list = append(list, c)
		}
	}
	b.forget()
	return list
}

func TestListStatusIsOneCommand(t *testing.T) {
	const options = " RETURN (SPECIAL-USE STATUS (MESSAGES))"
	for command, want := range map[string]string{
		listStatus:                            `LIST "" "*"` + options,
		`LIST f * RETURN (STATUS (MESSAGES))`: `LIST "" "f*"` + options,
		`LIST (SUBSCRIBED) "" * RETURN (STATUS (MESSAGES))`: `LIST (SUBSCRIBED) "" "*"` + options,
	} {
		withFolders(t, 0, func(t *testing.T, _ *rig, b1 *stub, d *dialogue) {
			b1.fail("LIST", reportOf("INBOX", "Work", "Work/Deep", "unlisted"))
			got := strings.Join(d.do(command), "\n")
			if !strings.Contains(got, `\Sent) "/" f1`+"\n* STATUS f1 (MESSAGES 7)\n") || !strings.Contains(got, "* STATUS f149 (MESSAGES 7)") ||
				strings.Contains(got, "unlisted") {
				t.Errorf("%s: got %.500q", command, got)
			}
			if sent := b1.received("LIST", "STATUS"); !slices.Equal(sent, []string{want}) {
				t.Errorf("%s: sent %q, want %q", command, sent, want)
			}
		})
	}
}

func TestListStatusRequestsIDSeparately(t *testing.T) {
	withFolders(t, 0, func(t *testing.T, _ *rig, b1 *stub, d *dialogue) {
		b1.fail("LIST", reportOf())
		b1.fail("LIST", strings.ReplaceAll(reportOf(), "MESSAGES 7", "MAILBOXID (x1)"))
		if got := d.do(`LIST "" f* RETURN (STATUS (MAILBOXID MESSAGES))`); !slices.Contains(got, "* STATUS f9 (MESSAGES 7 MAILBOXID (x1))") {
			t.Errorf("got %q", got)
		}
		if sent := b1.received("LIST", "STATUS"); len(sent) != 2 || !strings.HasSuffix(sent[1], "STATUS (MAILBOXID))") {
			t.Errorf("sent %q", sent)
		}
	})
}

func TestListStatusFallsBack(t *testing.T) {
	withFolders(t, 0, func(t *testing.T, r *rig, b1 *stub, d *dialogue) {
		b1.add("user.alice.f2", "alice\tl\t")
		b1.add("user.alice.f3", "alice\tlr\t-group:guests\tr\t")
		d.do("SELECT INBOX")
		b1.fail("LIST", reportOf("INBOX", "Work"))
		d.do(listStatus)
		want := []string{`STATUS "INBOX" (MESSAGES)`, `STATUS "Work/Deep" (MESSAGES)`, `STATUS "f2" (MESSAGES)`, `STATUS "f3" (MESSAGES)`}
		if sent := b1.received("STATUS"); !slices.Equal(sent, want) {
			t.Errorf("sent %q, want %q", sent, want)
		}

		b1.fail("LIST", "TAG BAD unknown option")
		d.do(listStatus)
		if sent := b1.received("STATUS"); len(sent) != 153 {
			t.Errorf("after a refusal: sent %q", sent)
		}

		d.do(`LIST "" "f{*" RETURN (STATUS (MESSAGES))`)
		d.do(`LIST "" f% RETURN (STATUS (MESSAGES))`)
		d.do(`LIST "" "*f*" RETURN (STATUS (MESSAGES))`)
		if sent := b1.received("LIST"); len(sent) > 0 {
			t.Errorf("sent %q", sent)
		}
	})
}

// A large backend is not scanned for a few folders, unless their special uses need that anyway.
func TestListStatusOnLargeBackend(t *testing.T) {
	withFolders(t, 10*scannedPerStatus, func(t *testing.T, _ *rig, b1 *stub, d *dialogue) {
		b1.fail("LIST", reportOf("INBOX", "Work", "Work/Deep"))
		d.do(listStatus)
		b1.forget()
		got := strings.Join(d.do(`LIST "" W* RETURN (STATUS (MESSAGES))`), "\n") + strings.Join(d.do(`LIST "" f1`), "\n")
		if sent := b1.received("LIST", "STATUS"); len(sent) != 2 || !strings.HasPrefix(sent[0], "STATUS") || !strings.Contains(got, `\Sent`) {
			t.Errorf("sent %q, got %s", sent, got)
		}
	})
}

// What the old backend reports of a mailbox that is moving is not believed.
func TestListStatusOvertakenByMove(t *testing.T) {
	for _, response := range []string{"LATER" + reportOf(), "LATERTHEN-CLOSE"} {
		inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) { c.Limits.BackendReply = time.Hour }}}, func(t *testing.T, r *rig) {
			r.stubs["b1"].add("user.alice.f1", "alice\tlr\t")
			r.stubs["b1"].fail("LIST", response)
			time.AfterFunc(time.Second, func() { r.stubs["b2"].add("user.alice.f1", "alice\tlr\t", "one") })
			d := r.login("A", "alice")
			d.patience = time.Hour
			if got := d.do(`LIST "" f* RETURN (STATUS (MESSAGES))`); !slices.Contains(got, `* STATUS "f1" (MESSAGES 1)`) || len(got) != 3 {
				t.Errorf("got %q", got)
			}
		})
	}
}

// Thunderbird sends these commands at its start.
func TestListingOfOthersKeepsSpecialUses(t *testing.T) {
	withFolders(t, 0, func(t *testing.T, _ *rig, b1 *stub, d *dialogue) {
		d.do(`LIST "" * RETURN (SPECIAL-USE)`)
		d.do(`LIST (SUBSCRIBED) "" "Other Users/*" RETURN (SPECIAL-USE)`)
		d.do(`LIST "" INBOX`)
		if sent := b1.received("LIST"); len(sent) != 1 {
			t.Errorf("sent %q", sent)
		}

		d.do(`LIST "" INBOX RETURN (SPECIAL-USE)`)
		if sent := b1.received("LIST"); len(sent) != 1 {
			t.Errorf("for an explicit request: sent %q", sent)
		}
	})
}
