//go:build cyrus

package differential

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// script is what is done to a pair, one step in each line. test/README.md lists the steps.
type script []string

func parseScript(text string) (s script) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			s = append(s, line)
		}
	}
	return s
}

func (s script) String() string { return strings.Join(s, "\n") }

var (
	byteMacro    = regexp.MustCompile(`<0x([0-9a-f]{2})>`)
	repeatMacro  = regexp.MustCompile(`<(\d+)\*([^<>]*)>`)
	literalMacro = regexp.MustCompile(`(?s)\{\{(.*?)\}\}`)
)

// expand replaces the abbreviations that keep a step on one short line.
func expand(text string) string {
	text = repeatMacro.ReplaceAllStringFunc(text, func(macro string) string {
		m := repeatMacro.FindStringSubmatch(macro)
		count, _ := strconv.Atoi(m[1])
		var all strings.Builder
		for i := range count {
			all.WriteString(strings.ReplaceAll(m[2], "#", strconv.Itoa(i)))
		}
		return all.String()
	})
	text = strings.ReplaceAll(text, "|", "\r\n")
	text = byteMacro.ReplaceAllStringFunc(text, func(macro string) string {
		b, _ := strconv.ParseUint(macro[3:5], 16, 8)
		return string([]byte{byte(b)})
	})
	return literalMacro.ReplaceAllStringFunc(text, func(macro string) string {
		return fmt.Sprintf("{%d+}\r\n%s", len(macro)-4, macro[2:len(macro)-2])
	})
}

// shorten removes steps for as long as the script fails. It tries all steps of one user or protocol first, because each attempt
// needs a new site. The first line is the configuration, and stays.
func (s script) shorten(deadline time.Time, fails func(script) bool) script {
	try := func(shorter script) bool {
		better := len(shorter) < len(s) && time.Now().Before(deadline) && fails(shorter)
		if better {
			s = shorter
		}
		return better
	}

	for _, word := range []string{"run", "http", "sieve", "deliver", "news", "games", "anna", "anna.b", "hugo@example.net", "ida@example.net"} {
		try(slices.DeleteFunc(slices.Clone(s), func(line string) bool {
			words := strings.Fields(line)
			return slices.Contains(words[:min(2, len(words))], word)
		}))
	}

	for size := len(s) / 2; size > 0; size /= 2 {
		for from := 1; from < len(s); {
			if !try(slices.Concat(s[:from], s[min(from+size, len(s)):])) {
				from += size
			}
		}
	}
	return s
}

func TestPairSeedRepeatsAndShortens(t *testing.T) {
	s := generateScript(1)
	if !slices.Equal(s, generateScript(1)) {
		t.Error("one seed gives two scripts")
	}

	short := s.shorten(time.Now().Add(time.Hour), func(s script) bool { return slices.Contains(s, "split-log") })
	if !slices.Equal(short, script{s[0], "split-log"}) {
		t.Errorf("got:\n%s", short)
	}
}
