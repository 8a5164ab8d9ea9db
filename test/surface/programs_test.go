package surface

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func run(t *testing.T, bin, program string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), filepath.Join(bin, program), args...).Output()
	if err != nil {
		t.Fatalf("%s %v: %v", program, args, err)
	}
	return string(out)
}

// commands are those of both programs, with the arguments that each needs, and their flags. What was promised but is no
// longer in the help is asked for by name.
func commands(t *testing.T, bin string, promised []string) []string {
	t.Helper()
	var lines []string
	for _, program := range []string{"murderctl", "murderd"} {
		lines = append(lines, command(t, bin, program, nil)...)
	}
	for _, line := range promised {
		words := strings.Fields(line)
		if len(words) < 3 || words[0] != "command" || words[1] != "murderctl" || slices.Contains(lines, line) {
			continue
		}
		path := words[2:]
		if end := slices.IndexFunc(path, func(word string) bool { return word[0] < 'a' || word[0] > 'z' }); end >= 0 {
			path = path[:end]
		}
		lines = append(lines, command(t, bin, "murderctl", path)...)
	}
	for _, hidden := range []string{"admin-api", "config reference", "imap-verbs", "metrics-reference"} {
		if run(t, bin, "murderd", strings.Fields(hidden)...) != "" {
			lines = append(lines, "command murderd "+hidden)
		}
	}
	return lines
}

// withoutPlaceholders drops what a line of a command or a flag calls its arguments. Only their number is promised.
func withoutPlaceholders(line string) string {
	if strings.HasPrefix(line, "command murderctl") {
		return placeholder.ReplaceAllString(line, "ARG")
	}
	if strings.HasPrefix(line, "flag murderctl") {
		return strings.NewReplacer(" servers", " backends", " server", " backend").Replace(line)
	}
	return line
}

var (
	placeholder = regexp.MustCompile(`[A-Z]+`)
	listed      = regexp.MustCompile(`(?s)\n(?:Available Commands|Additional Commands|Daily use|Backends|Cluster|Repair and scripts):\n(.*?)\n(?:\n|$)`)
	subcommand  = regexp.MustCompile(`(?m)^  ([a-z-]+) +\S`)
	option      = regexp.MustCompile(`(?m)^ +(?:-\w, )?(--[a-z0-9-]+)( \S+)?(?:  .*?(\(default .*\))?)?$`)
	optional    = regexp.MustCompile(`\[[^\]]*\]\S*`)
)

// command reads the help of a command and of those below it, as cobra writes it.
func command(t *testing.T, bin, program string, path []string) []string {
	t.Helper()
	version := strings.Fields(run(t, bin, "murderctl", "--version"))[1] // which is a default, too
	help := strings.ReplaceAll(run(t, bin, program, append(path, "--help")...), `(default "`+version+`")`, "")
	name := strings.Join(append([]string{program}, path...), " ")
	_, usage, _ := strings.Cut(help, "Usage:\n")
	usage, _, _ = strings.Cut(usage, "\n")
	lines := []string{"command " + strings.Join(strings.Fields(optional.ReplaceAllString(usage, "")), " ")}
	if first, _, ok := strings.Cut(lines[0], " | "); ok && !strings.ContainsAny(first, "{(") {
		lines = append(lines, first) // a command that gains an alternative form still offers its first
	}
	if _, aliases, ok := strings.Cut(help, "\nAliases:\n"); ok {
		aliases, _, _ = strings.Cut(aliases, "\n")
		for _, alias := range strings.Split(aliases, ",")[1:] {
			lines = append(lines, "alias "+name+alias)
		}
	}
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	flags, _, _ = strings.Cut(flags, "\n\n")
	for _, f := range option.FindAllStringSubmatch(flags, -1) {
		lines = append(lines, strings.Join(strings.Fields("flag "+name+" "+f[1]+f[2]+" "+f[3]), " "))
	}
	for i, line := range lines {
		lines[i] = withoutPlaceholders(line)
	}
	below := ""
	for _, group := range listed.FindAllStringSubmatch(strings.ReplaceAll(help, "\n\n", "\n\n\n"), -1) {
		below += group[1] + "\n"
	}
	for _, c := range subcommand.FindAllStringSubmatch(below, -1) {
		lines = append(lines, command(t, bin, program, append(path[:len(path):len(path)], c[1]))...)
	}
	return lines
}

var (
	section = regexp.MustCompile(`^## \[+([^\]]+)\]`)
	row     = regexp.MustCompile("^\\| `([^`]+)` \\| (.*?) \\| ")
)

// references are the configuration keys with their defaults, and the metrics with their labels.
func references(t *testing.T, bin string) []string {
	t.Helper()
	var lines []string
	in := ""
	for line := range strings.Lines(run(t, bin, "murderd", "config", "reference")) {
		if s := section.FindStringSubmatch(line); s != nil {
			in = s[1]
		} else if r := row.FindStringSubmatch(line); r != nil {
			lines = append(lines, strings.TrimSpace("config "+in+"."+r[1]+" "+strings.Trim(r[2], "`")))
		}
	}
	for line := range strings.Lines(run(t, bin, "murderd", "metrics-reference")) {
		if r := row.FindStringSubmatch(line); r != nil {
			lines = append(lines, strings.TrimSpace("metric "+r[1]+" "+strings.ReplaceAll(r[2], "`", "")))
		}
	}
	return lines
}
