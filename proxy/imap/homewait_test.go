package imap

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// homeStopped runs a test with a session whose home backend has stopped after the given commands.
func homeStopped(t *testing.T, before []string, test func(*testing.T, *rig, *dialogue)) {
	configure := func(c *Config) { c.ResumeFor, c.SpecialUse = 5*time.Minute, true }
	inVirtualTime(t, rigOptions{config: []func(*Config){configure}}, func(t *testing.T, r *rig) {
		r.stubs["b1"].add("user.alice.Sent", "alice\tlrswipkxtecda\t")
		d := r.login("A", "alice")
		for _, command := range before {
			d.do(command)
		}

		r.stubs["b1"].stop()
		time.Sleep(time.Minute)
		test(t, r, d)
	})
}

func TestCommandsWaitForHome(t *testing.T) {
	before := []string{"STATUS INBOX (MESSAGES)", "SELECT " + sharedFolder}
	for _, command := range []string{"APPEND Sent {2+}\r\nhi", "COPY 1 Sent", "SELECT Sent", "STATUS Sent (MESSAGES)", "CREATE New",
		"DELETE Sent", "SUBSCRIBE Sent", `LSUB "" *`, `LIST "" * RETURN (SPECIAL-USE)`, `LIST "" * RETURN (STATUS (MESSAGES))`,
		"GETMETADATA * /shared/comment", "ESEARCH IN (personal) ALL"} {
		t.Run(command, func(t *testing.T) {
			homeStopped(t, before, func(t *testing.T, r *rig, d *dialogue) {
				time.AfterFunc(20*time.Second, r.stubs["b1"].start)
				takes(t, 20*time.Second, 22*time.Second, "a restart", func() {
					if got := strings.Join(d.do(command), "\n"); !strings.Contains(got, "x OK") || strings.Contains(got, "UNAVAILABLE") {
						t.Errorf("got %s", got)
					}
				})
			})
			homeStopped(t, before, func(t *testing.T, _ *rig, d *dialogue) {
				takes(t, resumeWait, resumeWait+time.Second, "an outage", func() {
					d.send("x " + command)
					for line := ""; line != "* BYE [UNAVAILABLE] Mailbox server lost"; {
						line = d.expect("* ...")
					}
					d.end()
				})
			})
		})
	}
}

func TestWhatDoesNotWaitForHome(t *testing.T) {
	homeStopped(t, []string{`LIST "" *`, "STATUS " + sharedFolder + " (MESSAGES)"}, func(t *testing.T, r *rig, d *dialogue) {
		r.stubs["b2"].stop()
		synctest.Wait()
		takes(t, atOnce, atOnce, "a plain LIST, another backend and a new session", func() {
			d.send(`x LIST "" Sent`)
			d.expect(`* LIST (\HasNoChildren \Sent) "/" Sent`)
			d.expect("x OK ...")
			d.send("x SELECT " + sharedFolder)
			d.expect("x NO [UNAVAILABLE] ...")

			next := r.login("B", "alice")
			next.send("x SELECT INBOX")
			next.expect("x NO [UNAVAILABLE] ...")
		})
	})
}

func TestWaitingAppendAvoidsFormerHome(t *testing.T) {
	homeStopped(t, []string{"STATUS INBOX (MESSAGES)"}, func(t *testing.T, r *rig, d *dialogue) {
		d.send("x APPEND INBOX {2+}\r\nhi")
		synctest.Wait()
		r.stubs["b2"].add("user.alice", "alice\tlrswipkxtecda\t")
		r.stubs["b1"].start()

		d.expect("* BYE [UNAVAILABLE] ...")
		if r.stubs["b1"].saw("APPEND") {
			t.Error("the message went to the old backend")
		}
	})
}

// After BYE a client repeats its command, so a lasting refusal would keep it reconnecting.
func TestRefusalAtHomeKeepsSession(t *testing.T) {
	for _, c := range []struct{ verb, response, command, want string }{
		{"EXAMINE", "TAG NO Permission denied", "APPEND " + sharedFolder + ` CATENATE (URL "/INBOX/;UID=1")`, "x NO [BADURL ..."},
		{"UID_SEARCH", "* ESEARCH UID ALL 1" + strings.Repeat(",1", maxTaken/2), "ESEARCH IN (personal) ALL", "x NO ..."},
	} {
		t.Run(c.verb, func(t *testing.T) {
			inVirtualTime(t, rigOptions{}, func(_ *testing.T, r *rig) {
				d := r.login("A", "alice")
				d.do("STATUS INBOX (MESSAGES)")
				r.stubs["b1"].fail(c.verb, c.response)

				d.send("x " + c.command)
				d.expect(c.want)
				d.send("x NOOP")
				d.expect("x OK ...")
			})
		})
	}
}
