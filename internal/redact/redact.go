// Package redact removes secrets from diagnostics that leave the site. Our own messages have none, but some quote an operator's
// input or another program's output.
package redact

import "regexp"

// restOfString matches up to the closing quote of a string in JSON, TOML or Prometheus's text format.
const restOfString = `(?:[^"\\\n]|\\.)*`

// restOfURL also ends at an escaped quote.
const restOfURL = `(?:[^"\\\n]|\\[^"])*`

var rules = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	// A "?" before an "@" is either in a password, or starts a query that has an address.
	{regexp.MustCompile(`(://)[^"\s]*\?[^"\s]*@` + restOfURL), "${1}(hidden)"},
	{regexp.MustCompile(`(://)[^"\s]*@`), "${1}(hidden)@"},
	{regexp.MustCompile(`(://[^?"\s]*\?)` + restOfURL), "${1}(hidden)"},
	{regexp.MustCompile(`(murder-join-)[\w-]+`), "${1}(hidden)"},
	// The first can quote a line of the configuration, and the second a program that prints its arguments.
	{regexp.MustCompile(`(the last reload failed|fence_exec failed)` + restOfString), "${1} (details hidden)"},
}

// Text returns a document in one of these formats without the credentials and queries of URLs, join tokens, and quoted output.
func Text(text []byte) []byte {
	for _, r := range rules {
		text = r.pattern.ReplaceAll(text, []byte(r.replacement))
	}
	return text
}
