package redact

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"murder/test/kit/seed"
)

func TestNoPartOfAPasswordIsLeft(t *testing.T) {
	r := seed.Rand(t)
	const punctuation = `@/?:&=#%+\<`
	for range 200 {
		password := "SECRET"
		for range r.IntN(4) {
			password += string(punctuation[r.IntN(len(punctuation))]) + "SECRET"
		}

		for _, format := range []string{"ldap://u:%s@host/a", "pg://db?password=%s", "pg://u@db/a?user=a@b&password=%s"} {
			doc, _ := json.Marshal(fmt.Sprintf(format, password))
			if got := Text(doc); bytes.Contains(got, []byte("SECRET")) {
				t.Fatalf("%s became %s", doc, got)
			}
		}
	}
}

// Events quote the names that users choose.
func FuzzText(f *testing.F) {
	seed.Corpus(f, 100, "\"\\\n@?/ <", `Get "https://a:b@c/d?e=f@g": h`, `murder-join-a fence_exec failed: "b\"`)
	f.Fuzz(func(t *testing.T, data []byte) {
		doc, _ := json.Marshal([]string{string(data), "kept?@", "x://a:SECRET@b"})
		var got []string
		err := json.Unmarshal(Text(doc), &got)
		if err != nil || len(got) != 3 || got[1] != "kept?@" || got[2] != "x://(hidden)@b" {
			t.Errorf("%s became %s: %v", doc, Text(doc), err)
		}
	})
}
