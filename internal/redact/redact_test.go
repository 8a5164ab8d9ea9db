package redact

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestTextStaysValid(t *testing.T) {
	for _, message := range []string{
		`Get "https://client:SECRET@id.example/keys?a=1&key=SECRET": refused`,
		`postgres://db/mail?password=two SECRET\`,
		`murder-join-a_b-SECRET was revoked`,
		`failover.fence_exec failed on c1: exit status 1: "-P \"SECRET\"\n"`,
		`on f1: the last reload failed, so: password = "SECRET`,
	} {
		text, err := json.Marshal([]string{message, "kept"})
		if err != nil {
			t.Fatal(err)
		}
		if got := Text(text); !json.Valid(got) || bytes.Contains(got, []byte("SECRET")) || !bytes.Contains(got, []byte("kept")) {
			t.Errorf("got %s", got)
		}
	}
}
