//go:build cyrus

package delivery

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"murder/test/kit/safety"
)

// outgoingMail is for a Postfix that has f2 in transport_maps. Mail for another site takes default_transport, which discards it
// here, and does not reach a local namesake. The site's own mail goes through a frontend until doctor's advice is followed.
func outgoingMail(t *testing.T, w *world, p *postfix) {
	awaitWarning := func(want bool) {
		t.Helper()
		eventually(t, func() error {
			out, _ := w.cluster.Murderctl(t.Context(), "c1", "doctor") // it exits with 1 if it finds a problem
			if len(out) == 0 || strings.Contains(string(out), "socketmap.domains") != want {
				return fmt.Errorf("want a warning: %v, got %s", want, out)
			}
			return nil
		})
	}
	sendOutgoing(t, w, p, "mta.example.net["+w.socket("lmtp")+"]") // virtual_transport
	awaitWarning(true)

	file := w.cluster.Env("F2_CONFIG")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), "[socketmap]\n", "[socketmap]\ndomains = [\"Example.org\"]\n", 1)
	if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := w.cluster.Signal("f2", syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	awaitWarning(false)
	sendOutgoing(t, w, p, w.be2.Host)
}

func sendOutgoing(t *testing.T, w *world, p *postfix, local string) {
	p.send(letter("outgoing", "x\r\n"), "alice@partner.example", "Alice+Work@sub.example.org", "carol@EXAMPLE.org")
	p.awaitEmpty()
	if count(messages(t, w.be1, "alice", "INBOX"), "Subject: outgoing") != 0 {
		t.Error(safety.Violation + "alice has mail for her namesake at another site")
	}
	for rcpt, relay := range map[string]string{"alice@partner.example": "none", "Alice+Work@sub.example.org": "none", "carol@EXAMPLE.org": local} {
		sent := regexp.MustCompile(regexp.QuoteMeta("to=<"+rcpt+">, relay="+relay) + ".*status=sent")
		eventually(t, func() error {
			log, err := os.ReadFile(p.dir + "/log")
			if err == nil && !sent.Match(log) {
				err = fmt.Errorf("no %q in Postfix's log", sent)
			}
			return err
		})
	}
}
