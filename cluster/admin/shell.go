package admin

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"murder/internal/cyrustool"
)

var plainWord = regexp.MustCompile(`^[A-Za-z0-9._@+/-]+$`)

// ShellWord is a name as it stands in a command that an operator is told to type. Users choose the names of their folders.
func ShellWord[S ~string](name S) string {
	word := string(name)
	switch {
	case plainWord.MatchString(word):
		return word
	case Printable(word) == word:
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	var quoted strings.Builder // POSIX.1-2024, "Dollar-Single-Quotes"
	for _, c := range []byte(word) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&quoted, `\%03o`, c)
		} else {
			quoted.WriteByte(c)
		}
	}
	return "$'" + quoted.String() + "'"
}

// Suggest returns a murderctl command with one name as its argument. flags are shell words already. A name that looks
// like a flag comes last, after "--".
func Suggest[S ~string](command string, name S, flags ...string) string {
	words := []string{"murderctl", command}
	if strings.HasPrefix(string(name), "-") {
		return strings.Join(append(append(words, flags...), "--", ShellWord(name)), " ")
	}
	return strings.Join(append(append(words, ShellWord(name)), flags...), " ")
}

// CyrusCommand returns a line that runs a tool of Cyrus as printed, for root on Debian and RHEL. args are shell words already.
func CyrusCommand(tool string, args ...string) string { return cyrustool.Command(tool, args...) }

// Printable escapes what a terminal would act on instead of showing it: control characters, those that reorder or hide
// text, and invalid UTF-8.
func Printable(text string) string {
	hidden := func(r rune) bool {
		return r == utf8.RuneError || unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp)
	}
	if !strings.ContainsFunc(text, hidden) {
		return text
	}
	var shown strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		if part := text[:size]; hidden(r) {
			shown.WriteString(strings.Trim(strconv.QuoteToASCII(part), `"`))
		} else {
			shown.WriteString(part)
		}
		text = text[size:]
	}
	return shown.String()
}

// Count writes a number with its noun: "1 mailbox", "2 mailboxes".
func Count[N int | uint32 | uint64](n N, noun string) string {
	switch {
	case n == 1:
	case strings.HasSuffix(noun, "x"):
		noun += "es"
	default:
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// NewReplicaSteps make an empty machine a backend's replica. name may be that of a lost server.
func NewReplicaSteps[S ~string](name, backend S) []Step {
	return []Step{Run(Suggest("backend token", name, "--replica-of", ShellWord(backend))),
		Run("murderctl backend join TOKEN").On("a new machine")}
}

// SuggestNewReplica returns NewReplicaSteps as a sentence.
func SuggestNewReplica[S ~string](name, backend S) string {
	return Sentence(NewReplicaSteps(name, backend))
}
