package mailexport

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// systemFlags has each flag's letter in a Maildir name and in mutt's X-Status, and its bit in Thunderbird's X-Mozilla-Status.
var systemFlags = map[string]struct {
	maildir, xStatus string
	mozilla          int
}{
	`\Seen`:     {"S", "", 1},
	`\Answered`: {"R", "A", 2},
	`\Flagged`:  {"F", "F", 4},
	`\Deleted`:  {"T", "D", 0},
	`\Draft`:    {"D", "T", 0},
}

func keywords(flags []string) []string {
	return slices.DeleteFunc(slices.Clone(flags), func(flag string) bool { return strings.HasPrefix(flag, `\`) })
}

// addToMaildir keeps the message's bytes. The first 26 keywords of a folder become letters, as in Dovecot.
func (w *Writer) addToMaildir(f *folder, it Item) error {
	base := fmt.Sprintf("%d.U%d.murder", max(it.Date.Unix(), 0), it.UID)
	var letters []string
	for _, flag := range it.Flags {
		letters = append(letters, systemFlags[flag].maildir)
	}

	var noted error
	for _, keyword := range keywords(it.Flags) {
		if len(f.keywords) < 26 && !slices.Contains(f.keywords, keyword) {
			noted = cmp.Or(noted, w.appendText(f.path+"/dovecot-keywords", fmt.Sprintln(len(f.keywords), keyword)))
			f.keywords = append(f.keywords, keyword)
		}
		if i := slices.Index(f.keywords, keyword); i >= 0 {
			letters = append(letters, string(rune('a'+i)))
		} else {
			noted = cmp.Or(noted, w.appendText(f.path+"/more-keywords", fmt.Sprintln(base, keyword)))
		}
	}

	slices.Sort(letters)
	return cmp.Or(noted, w.copyBody(f.path+"/cur/"+base+":2,"+strings.Join(letters, ""), it.Date))
}

func (w *Writer) appendToMbox(f *folder, it Item) error {
	status, xStatus, mozilla := "O", "", 0
	for _, flag := range it.Flags {
		xStatus += systemFlags[flag].xStatus
		mozilla |= systemFlags[flag].mozilla
	}
	if slices.Contains(it.Flags, `\Seen`) {
		status = "RO"
	}

	return w.write(f.path, os.O_APPEND, func() error {
		fmt.Fprintf(w.out, "From MAILER-DAEMON %s\nX-Mozilla-Status: %04x\nX-Mozilla-Status2: 00000000\nStatus: %s\nX-Status: %s\n",
			it.Date.UTC().Format(time.ANSIC), mozilla, status, xStatus)
		if list := strings.Join(keywords(it.Flags), " "); list != "" {
			fmt.Fprintf(w.out, "X-Keywords: %s\nX-Mozilla-Keys: %s\n", list, strings.ToLower(list))
		}
		return copyQuoted(w.out, w.in)
	})
}

// trusted matches the fields that mbox readers take for their own. With them a sender could hide or flag messages.
var trusted = regexp.MustCompile(`(?i)^(Status|X-Status|X-Keywords|X-Mozilla-(Status2?|Keys)|Content-Length|Lines|X-UID|X-IMAP(base)?)[ \t]*:`)

// copyQuoted writes a message in the mboxrd format (RFC 4155 appendix A), with the empty line that ends it.
func copyQuoted(out *bufio.Writer, in *bufio.Reader) error {
	for inHeader, atStart := true, true; ; {
		line, err := in.ReadSlice('\n')
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}

		if errors.Is(err, bufio.ErrBufferFull) && line[len(line)-1] == '\r' && in.UnreadByte() == nil {
			line = line[:len(line)-1] // it may begin the line's end
		}

		text, ended := bytes.CutSuffix(line, []byte("\n"))
		if ended {
			text = bytes.TrimSuffix(text, []byte("\r"))
		}
		switch {
		case !atStart:
		case len(text) == 0:
			inHeader = false
		case bytes.HasPrefix(bytes.TrimLeft(text, ">"), []byte("From ")):
			fmt.Fprint(out, ">")
		case inHeader && trusted.Match(text):
			fmt.Fprint(out, "X-Original-")
		}
		if _, err := out.Write(text); err != nil {
			return err
		}

		last := errors.Is(err, io.EOF)
		if ended || last && (len(text) > 0 || !atStart) {
			fmt.Fprintln(out)
		}
		if last {
			return out.WriteByte('\n')
		}
		atStart = ended
	}
}
