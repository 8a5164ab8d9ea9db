package cyrussync

import (
	"bytes"
	"strings"
)

// If a write fails in the middle of an upload, Cyrus reads the remaining lines of the message as commands of our
// administrator session (dlist.c, reservefile, up to 3.12 at least). The protocol has no other way to send a file. So a
// message with a line that would be such a command is sent only after the partition has accepted harmless data of that size.

const maxVerb = 20

// writingVerbs are the commands of imapd.c that change something, or select a mailbox for those that do.
var writingVerbs = func() map[string]bool {
	verbs := map[string]bool{}
	for verb := range strings.FieldsSeq(`append create delete deleteacl examine genurlauth localappend localcreate localdelete
		mupdatepush raclmodseq reconstruct rename replace resetkey select setacl setannotation setmetadata setquota setusergroup
		subscribe syncapply syncget syncrestart syncrestore undump unsetusergroup unsubscribe xbackup xfer xkillmy xrename`) {
		verbs[verb] = true
	}
	return verbs
}()

// commandFinder is a writer that looks for a line whose second word is one of writingVerbs.
type commandFinder struct {
	found bool
	word  int // of the line, from 0
	verb  []byte
}

func (f *commandFinder) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && !f.found; {
		if f.word > 1 {
			end := bytes.IndexByte(rest, '\n')
			if end < 0 {
				break
			}
			rest = rest[end:]
		}
		b := rest[0]
		rest = rest[1:]
		switch lower := b | 0x20; {
		case f.word == 1 && lower >= 'a' && lower <= 'z' && len(f.verb) < maxVerb:
			f.verb = append(f.verb, lower)
		case f.word == 1:
			f.found, f.verb, f.word = writingVerbs[string(f.verb)], f.verb[:0], 2
		case b == ' ':
			f.word = 1
		}
		if b == '\n' {
			f.word = 0
		}
	}
	return len(p), nil
}

// suspicious reports whether the text has such a line. The last one need not be complete.
func (f *commandFinder) suspicious() bool { return f.found || writingVerbs[string(f.verb)] }
