package sieve

import "testing"

// What a backend does not read as we do is not passed on: it would take a script for commands.
func TestClassify(t *testing.T) {
	for line, want := range map[string]kind{
		`PUTSCRIPT "a" {3+}`:                 upload,
		`PUTSCRIPT "a \"b\" \\" {3+}`:        upload,
		`putscript "two  blanks" {3+}`:       upload,
		`SETACTIVE ""`:                       upload,
		`LISTSCRIPTS`:                        ordinary,
		`LOGOUT`:                             logout,
		"PUTSCRIPT \"M\u00e4rz\" {40+}":      refused,
		`PUTSCRIPT "a\b" {40+}`:              refused,
		"PUTSCRIPT \"a\rb\" {40+}":           refused,
		`NOOP  UNAUTHENTICATE`:               refused,
		"\tUNAUTHENTICATE":                   refused,
		`unauthenticate`:                     refused,
		"SETACTIVE \"M\u00e4rz\"":            upload, // which the backend refuses
		`GETSCRIPT "x" AUTHENTICATE "PLAIN"`: refused,
		`LISTSCRIPTS UNAUTHENTICATE`:         refused,
		`;UNAUTHENTICATE`:                    refused,
		`HAVESPACE "x" 1234`:                 ordinary,
		"SETACTIVE \"a	b\"":                  upload,
	} {
		if got, _ := classify(line); got != want {
			t.Errorf("%q: %v, want %v", line, got, want)
		}
	}
}
