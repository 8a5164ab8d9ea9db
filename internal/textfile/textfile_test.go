package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const sample = "hanna: one\n# a comment\n\n  karl: zwölf \nlast: three"

// Whatever an editor makes of a text, it says the same.
func TestDecode(t *testing.T) {
	utf16 := func(order unicode.Endianness) string {
		s, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(sample)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	for name, data := range map[string]string{
		"as it is": sample, "marked": mark + sample, "of Windows": strings.ReplaceAll(sample, "\n", "\r\n"), "of an old Macintosh": strings.ReplaceAll(sample, "\n", "\r"),
		"UTF-16": utf16(unicode.LittleEndian), "UTF-16, big end first": utf16(unicode.BigEndian),
		"joined": strings.Replace(sample, "last", mark+"last", 1),
	} {
		text, err := Decode([]byte(data))
		if err != nil || string(text) != sample {
			t.Errorf("%s: %q %v", name, text, err)
		}
	}
	if text, err := Decode([]byte("one\nt\x00o\nthree")); err != nil || string(text) != "one\nt\x00o\nthree" {
		t.Errorf("one damaged octet: %q %v", text, err)
	}
	if text, err := Decode([]byte("caf\xe9")); err != nil || string(text) != "caf\xe9" {
		t.Errorf("Latin-1: %q %v", text, err)
	}
}

func TestLines(t *testing.T) {
	var got []string
	numbers := 0
	for n, line := range Lines([]byte(sample + "\u00a0\n  # end\n")) {
		got, numbers = append(got, line), numbers*10+n
	}
	if strings.Join(got, "|") != "hanna: one|karl: zwölf|last: three" || numbers != 145 {
		t.Errorf("%q %d", got, numbers)
	}
}

func TestCheck(t *testing.T) {
	for value, want := range map[string]error{"Grün": nil, "Gr\xfcn": errNotUTF8, "G\x00r\x00\xfc\x00n\x00": ErrNUL} {
		if err := Check("first", value); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", value, err, want)
		}
	}
}

func TestSecret(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for text, want := range map[string]string{"geheim": "geheim", mark + "geheim\r\nnote\r\n": "geheim", " a b \n": " a b ", "g\x00eheim": "", "g\x00e\x00h\x00\n\x00": "", "\nx": "", "": ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := Secret(path)
		if got != want || (err == nil) != (want != "") || err != nil && !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %q %v", text, got, err)
		}
	}
}
