package syntax

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
)

// Section is a block of cyrus.conf.
type Section struct {
	Name           string // in upper case
	Line, LastLine int
	Entries        []Entry
	// Ignored means that Cyrus skips the section: it repeats a name, begins in lower case, or is on one line.
	Ignored bool
	Flaw    string
}

// Entry is a line of a section.
type Entry struct {
	Name   string
	Line   int
	Params map[string]string
	Flaw   string

	Executable string            // the first word of cmd
	Program    string            // without its directory or Debian's wrapper
	Flags      map[string]string // by letter, with their arguments
}

// Sections parses a cyrus.conf.
//
// Cyrus: masterconf_getsection and process_section in masterconf.c.
func Sections(text string) ([]*Section, error) {
	var sections []*Section
	var open *Section
	seen := map[string]bool{}
	for i, line := range strings.Split(text, "\n") {
		n := i + 1
		line, _, _ = strings.Cut(line, "#") // within quotes as well
		line = strings.TrimSpace(line)

		switch {
		case line == "":
			continue
		case open == nil && line[0] == '}':
			sections = append(sections, &Section{Line: n, Flaw: "this brace closes nothing, and hides later sections from Cyrus: remove it"})
			continue
		case open == nil:
			name, rest, ok := strings.Cut(line, "{")
			if !ok {
				return nil, fmt.Errorf("line %d: want \"SECTION {\"", n)
			}
			name = strings.ToUpper(strings.TrimSpace(name))
			open = &Section{Name: name, Line: n, Ignored: seen[name] || !strings.HasPrefix(name, line[:1]) || strings.HasSuffix(rest, "}")}
			seen[name] = seen[name] || !open.Ignored
			sections = append(sections, open)
			line = strings.TrimSpace(rest)
		}

		if err := open.addLine(n, line); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if open.LastLine != 0 {
			open = nil
		}
	}

	if open != nil {
		return nil, errors.New("section " + open.Name + " has no closing brace")
	}
	return sections, nil
}

func (s *Section) addLine(n int, line string) error {
	if strings.HasPrefix(line, "}") {
		s.LastLine = n
		if strings.ContainsAny(line[1:], "{}") {
			s.Flaw = "another brace follows the one that closes this section: put it on its own line"
		}
		return nil
	}
	if line == "" {
		return nil
	}

	text, closes := strings.CutSuffix(line, "}")
	if closes {
		s.LastLine = n
	}
	e, err := ParseEntry(text)
	switch {
	case err != nil && s.Name == "SERVICES":
		return err
	case err != nil:
		e.Flaw = err.Error()
	case n == s.Line || strings.Count(line, "{") != strings.Count(line, "}"):
		e.Flaw = "Cyrus misreads an entry that shares its line with a brace: use separate lines"
	}
	e.Line = n
	s.Entries = append(s.Entries, e)
	return nil
}

var (
	entryName = regexp.MustCompile(`^[A-Za-z0-9]+$`)
	param     = regexp.MustCompile(`([^\s=]+\s*)=("[^"]*"?|[^\s#]*)`)
)

// ParseEntry parses an entry that has neither indentation nor a comment.
func ParseEntry(text string) (Entry, error) {
	name, rest, _ := strings.Cut(strings.ReplaceAll(text, "\t", " "), " ")
	e := Entry{Name: name, Params: map[string]string{}}
	if !entryName.MatchString(name) {
		e.Flaw = "invalid name: use only letters and digits"
	}
	if strings.TrimSpace(param.ReplaceAllString(rest, "")) != "" {
		return e, errors.New("want key=value after the name")
	}

	for _, m := range param.FindAllStringSubmatch(rest, -1) {
		key, value := strings.ToLower(strings.TrimSpace(m[1])), m[2]
		if strings.HasPrefix(value, `"`) && strings.Count(value, `"`) == 1 {
			return e, errors.New("unterminated quote in " + key)
		}
		if key != m[1] {
			e.Flaw = "Cyrus does not recognize a parameter with capitals or a space: write " + key + "="
		}
		if _, repeated := e.Params[key]; !repeated { // Cyrus: masterconf_getstring
			e.Params[key] = strings.Trim(value, `"`)
		}
	}

	command := strings.Fields(e.Params["cmd"])
	if len(command) == 0 {
		return e, fmt.Errorf("service %s has no cmd", name)
	}
	e.Executable = command[0]
	if len(command) > 1 && filepath.Base(command[0]) == "cyrus" {
		command = command[1:]
	}
	e.Program, e.Flags = filepath.Base(command[0]), serviceFlags(command[1:])
	return e, nil
}

// ReplaceParam changes or adds a parameter in an entry's line, and keeps all else. The value must be one word.
func ReplaceParam(line, key, value string) string {
	code, _, _ := strings.Cut(line, "#")
	for _, m := range param.FindAllStringSubmatchIndex(code, -1) {
		if code[m[2]:m[3]] != key {
			continue
		}
		if strings.HasPrefix(code[m[4]:], `"`) {
			value = `"` + value + `"`
		}
		return line[:m[4]] + value + line[m[5]:]
	}
	end := len(strings.TrimRight(code, " \t\r\n"))
	return line[:end] + " " + key + "=" + value + line[end:]
}

// SplitListen splits listen="[host:]port", where the port may be a service name. The host is empty for all addresses.
func SplitListen(listen string) (host, port string) {
	i := strings.LastIndexByte(listen, ':')
	host = strings.Trim(listen[:max(i, 0)], "[]")
	if host == "*" || host == "0.0.0.0" || host == "::" {
		host = ""
	}
	return host, listen[i+1:]
}

// serviceFlags reads a command's flags, which may be combined as in "-sT 60".
//
// Cyrus: getopt in master/service.c and in the services. smmapd's -p has no argument.
func serviceFlags(args []string) map[string]string {
	flags := map[string]string{}
	for i := 0; i < len(args); i++ {
		letters, ok := strings.CutPrefix(args[i], "-")
		for ok && letters != "" {
			letter, rest := letters[:1], letters[1:]
			if !strings.Contains("CTUp", letter) {
				flags[letter], letters = "", rest
				continue
			}
			if rest == "" && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
				i++
				rest = args[i]
			}
			flags[letter] = rest
			break
		}
	}
	return flags
}
