//go:build cyrus

package backups

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"strings"

	"murder/test/kit/imapline"
)

const benchUsers, benchFolders = 25, 20

// composer composes mail like that of an office: mostly text, and most of the bytes in incompressible attachments.
type composer struct {
	source *rand.ChaCha8
	random *rand.Rand
	words  []string
	zipf   *rand.Zipf
	count  int
}

func newComposer() *composer {
	w := &composer{source: rand.NewChaCha8([32]byte{})}
	w.random = rand.New(w.source)
	for range 20_000 {
		word := make([]byte, 2+w.random.IntN(8))
		for i := range word {
			word[i] = "eeettaaooiinnsshrdlcumwfgypbvk"[w.random.IntN(30)]
		}
		w.words = append(w.words, string(word))
	}
	w.zipf = rand.NewZipf(w.random, 1.1, 2, uint64(len(w.words)-1))
	return w
}

func (w *composer) message() string {
	w.count++
	var m bytes.Buffer
	fmt.Fprintf(&m, "From: sender%d@example.org\r\nTo: staff@example.org\r\nSubject: report %d\r\nMessage-ID: <%x@example.org>\r\n"+
		"Date: Fri, 1 Jan 2027 12:00:00 +0000\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\n",
		w.random.IntN(500), w.count, w.random.Uint64())
	for i := range 100 + int(w.random.ExpFloat64()*1000) {
		m.WriteString(w.words[w.zipf.Uint64()] + []string{" ", "\r\n"}[i%10/9])
	}

	if w.random.IntN(10) == 0 {
		m.WriteString("\r\n--b\r\nContent-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n")
		line := make([]byte, 57)
		for range int(w.random.ExpFloat64() * 3800) {
			w.source.Read(line)
			m.WriteString(base64.StdEncoding.EncodeToString(line) + "\r\n")
		}
	}
	return m.String() + "\r\n--b--\r\n"
}

func (w *composer) fill(c *imapline.Conn, folder string, count int) error {
	for ; count > 0; count -= 50 {
		var command strings.Builder
		for range min(count, 50) {
			m := w.message()
			fmt.Fprintf(&command, " {%d+}\r\n%s", len(m), m)
		}
		if _, err := c.OK("APPEND %s%s", folder, command.String()); err != nil {
			return err
		}
	}
	return nil
}

// create gives a user their folders, with half of the mail in the inbox.
func (w *composer) create(c *imapline.Conn, messages int) error {
	left := messages
	for i := 1; i < benchFolders; i++ {
		folder, count := fmt.Sprint("INBOX.f", i), messages/2/(benchFolders-1)
		if _, err := c.OK("CREATE %s", folder); err != nil {
			return err
		}
		if err := w.fill(c, folder, count); err != nil {
			return err
		}
		left -= count
	}
	return w.fill(c, "INBOX", left)
}

// day adds a hundredth of a user's messages, and flags and moves about as many.
func (w *composer) day(c *imapline.Conn, messages, day int) error {
	n := messages / 100
	if err := w.fill(c, "INBOX", n); err != nil {
		return err
	}
	for _, command := range []string{"SELECT INBOX", fmt.Sprintf("STORE 1:%d +FLAGS.SILENT (day%d)", n*5/4, day), fmt.Sprintf("MOVE 1:%d INBOX.f1", n/2), "UNSELECT"} {
		if _, err := c.OK("%s", command); err != nil {
			return err
		}
	}
	return nil
}
