package cyrussync

import "testing"

func TestCommandFinder(t *testing.T) {
	for text, want := range map[string]bool{
		"Subject: delete user.jane\r\n":         true,
		"one two three\r\n1 SetACL a b c\r\n":   true,
		"one\n\nx \nx XFER user.jane be2\n":     true,
		"a b c\r\nx syncrestart":                true,
		"please do not delete this\r\n":         false,
		"delete user.jane\r\nit created it\r\n": false,
		"one\r\ndelete\r\n":                     false,
	} {
		for cut := range len(text) {
			var f commandFinder
			f.Write([]byte(text[:cut]))
			f.Write([]byte(text[cut:]))
			if f.suspicious() != want {
				t.Errorf("%q, split at %d: got %v", text, cut, !want)
			}
		}
	}
}
