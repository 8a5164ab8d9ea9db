package userlist

import (
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func TestRead(t *testing.T) {
	for text, want := range map[string]string{
		"jane\n\n# left\n bob\u00a0":                                "[{1 jane  } {4 bob  }]",
		"jane;1,5G;be1\r\n;;\r\nbob;;\r\n\x1a":                      "[{1 jane 1,5G be1} {3 bob  }]",
		"sep=;\nQuota;User\n1G;jane":                                "[{3 jane 1G }]",
		"New staff,,\n\nName,Login,Quota (MB)\n\"Doe,\nJ\",jane,50": "[{4 jane 50mb }]",
		"E-Mail\tRoom\njane@example.org\t1\nE-Mail\tRoom\nbob":      "[{2 jane@example.org  } {4 bob  }]",
		"jane\nmail\nuser":                                          "[{1 jane  } {2 mail  } {3 user  }]",
		"mail,1G":                                                   "[{1 mail 1G }]",
		"# B\xfcro\nLogin;Stra\xdfe\njane;K\xf6ln":                  "[{3 jane  }]",

		"\"uid\"\t\"quota\"\n\"carla\"\t\"500M\"": "[{2 carla 500M }]",
		"\"carla\"\t\n\"bob\"\t\n":                "[{1 carla  } {2 bob  }]",
		"\"carla\",\t\"1G\"\n":                    "[{1 carla 1G }]",

		"user,quota\njane,1,5G\n,2G":   "line 2: it has 3 columns, but the header has 2\nline 3: the name is empty",
		"Benutzer;Quota\njane;1G":      "line 1: the header has no column of names",
		"email\njane/Sent":             `line 2: "jane/Sent" is not a user`,
		"a,b,c,d":                      "line 1: it has 4 columns: add a header",
		"jane\n\"bob\ncarl":            "line 2: a quotation mark",
		"user,quota,Quota\njane,1G,2G": "line 1: two columns",
		"jane\nsales/K\xf6ln":          "line 2: not UTF-8: save the file as UTF-8",
		"user;Quota\xa0(MB)\njane;50":  "line 1: not UTF-8",
		"j\x00o\x00\n\x00":             "this is not a text file, or is UTF-16 without",
		"user\n":                       "the list has no names",
		"PK\x03\x04sheet":              "this is not a text file",

		strings.Repeat("a\n", MaxRows+1): "the list has more than",
	} {
		list, err := Read(strings.NewReader(text), Quota, Backend)
		got := fmt.Sprint(list.Rows)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%.80q: got %.200q, want %q", text, got, want)
		}
	}
}

func TestExportsAreReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	word := func() string {
		letters, text := []rune("ab ü,;\t\"@/."), "x"
		for range r.IntN(6) {
			text += string(letters[r.IntN(len(letters))])
		}
		return text + "y"
	}

	for range 1000 {
		var file strings.Builder
		w := csv.NewWriter(&file)
		w.Comma, w.UseCRLF = rune(",;\t"[r.IntN(3)]), r.IntN(2) == 0
		w.Write([]string{"Remark", "User", "Quota"})
		var want []Row
		for i := range 1 + r.IntN(4) {
			want = append(want, Row{Line: i + 2, Name: word(), Quota: word()})
			w.Write([]string{word(), want[i].Name, want[i].Quota})
		}
		w.Flush()
		text := file.String()
		if r.IntN(2) == 0 {
			text, _ = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
		}

		if got, err := Read(strings.NewReader(text), Quota); err != nil || !slices.Equal(got.Rows, want) {
			t.Fatalf("%q: got %v, %v", file.String(), got.Rows, err)
		}
	}
}

func TestProblemsAreLimited(t *testing.T) {
	_, err := Read(strings.NewReader(strings.Repeat("jane,bob\n", maxProblems+5)))
	if text := fmt.Sprint(err); strings.Count(text, "\n") != maxProblems || !strings.HasSuffix(text, "and 5 more") {
		t.Error(text)
	}
}

func TestMarkdownFenceIsNoName(t *testing.T) {
	list, err := Read(strings.NewReader("```csv\nann\n```\n"))
	if err != nil || len(list.Rows) != 1 || list.Rows[0] != (Row{Line: 2, Name: "ann"}) {
		t.Errorf("got %v, %v", list, err)
	}
}
