package cyrusadmin

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
)

// randomValue returns a value as Cyrus prints it, and as copy must pass it on.
func randomValue(r *rand.Rand, depth int) (printed, sent string) {
	text := func(alphabet string) string {
		b := make([]byte, r.IntN(12))
		for i := range b {
			b[i] = alphabet[r.IntN(len(alphabet))]
		}
		return string(b)
	}
	switch kind := r.IntN(6); {
	case kind == 0:
		atom := []string{"NIL", `\Seen`, "18446744073709551615", "$a/b"}[r.IntN(4)]
		return atom, atom
	case kind == 1:
		quoted := `"` + text("a (){}%\t") + `"`
		return quoted, quoted
	case kind == 2:
		s := text("ab ")
		return `"\"` + s + `"`, fmt.Sprintf("{%d+}\r\n\"%s", len(s)+1, s)
	case kind == 3 || depth == 0:
		s := "\n" + text("\x00\xff\r\n\"\\(){5}%")
		return fmt.Sprintf("{%d}\r\n%s", len(s), s), fmt.Sprintf("{%d+}\r\n%s", len(s), s)
	}
	open := []string{"(", "%("}[r.IntN(2)]
	var a, b []string
	for range r.IntN(4) {
		if open == "%(" {
			a, b = append(a, "KEY"), append(b, "KEY")
		}
		printed, sent := randomValue(r, depth-1)
		a, b = append(a, printed), append(b, sent)
	}
	return open + strings.Join(a, " ") + ")", open + strings.Join(b, " ") + ")"
}

func TestDlistCopy(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for range 3000 {
		printed, want := randomValue(r, 4)
		d := &dlist{in: bufio.NewReader(iotest.OneByteReader(strings.NewReader(printed + " END\r\n")))}
		if got, err := d.copy(nil); string(got) != want || err != nil || d.expect("END") != nil {
			t.Fatalf("%q is copied as %q, %v; want %q", printed, got, err, want)
		}
	}
}

func readFolder(text []byte) (Folder, []Record, error) {
	fr, err := NewFolderReader(bytes.NewReader(text))
	if err != nil {
		return Folder{}, nil, err
	}
	var records []Record
	for {
		r, err := fr.Next()
		if r.UID == 0 {
			return fr.Folder, records, err
		}
		records = append(records, r)
	}
}

// A folder is sent as it was read, with the fields that we do not know. A truncated list is an error, never a shorter list.
func TestFolderRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	for range 60 {
		future, sent := randomValue(r, 3)
		var records []string
		for i := range r.IntN(4) {
			annotations, _ := randomValue(r, 3)
			records = append(records, fmt.Sprintf(`%%(UID %d MODSEQ 9 FLAGS (\Seen $x) INTERNALDATE 5 SIZE 7 GUID %040x ANNOTATIONS %s)`, 2*i+1, r.Uint64(), annotations))
		}
		text := []byte("* MAILBOX %(UNIQUEID u MBOXNAME {6}\r\na \"b\"c MBOXTYPE c SYNC_CRC 4294967295 LAST_UID 8 HIGHESTMODSEQ 9 XCONVMODSEQ 3 FUTURE " +
			future + " RECORD (" + strings.Join(records, " ") + "))")
		f, list, err := readFolder(text)
		if err != nil || f.Name != `a "b"c` || f.CRC != 1<<32-1 || len(list) != len(records) {
			t.Fatalf("%q is read as %+v, %v, %v", text, f, list, err)
		}
		again := f.appendTo([]byte("* MAILBOX "), list)
		f2, list2, err := readFolder(again)
		if err != nil || !reflect.DeepEqual(f, f2) || !reflect.DeepEqual(list, list2) || !bytes.Contains(again, []byte(" FUTURE "+sent)) {
			t.Fatalf("%q is sent as %q, %v", text, again, err)
		}
		for range 20 {
			if cut := text[:r.IntN(len(text))]; func() error { _, _, err := readFolder(cut); return err }() == nil {
				t.Fatalf("accepted %q", cut)
			}
			const syntax = "(){}%\"\\ \r\n9~"
			corrupt := bytes.Clone(text)
			corrupt[r.IntN(len(text))] = syntax[r.IntN(len(syntax))]
			readFolder(corrupt) // either result is possible, but no panic
		}
	}
}
