package surface

import (
	"os/exec"
	"path/filepath"
	"regexp"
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

// commands are those of both programs, with the arguments that each needs, and their flags.
func commands(t *testing.T, bin string) []string {
	t.Helper()
	var lines []string
	for _, program := range []string{"murderctl", "murderd"} {
		lines = append(lines, command(t, bin, program, nil)...)
	}
	for _, hidden := range []string{"config reference", "imap-verbs", "metrics-reference"} {
		if run(t, bin, "murderd", strings.Fields(hidden)...) != "" {
			lines = append(lines, "command murderd "+hidden)
		}
	}
	return lines
}

var (
	subcommand = regexp.MustCompile(`(?m)^  ([a-z-]+) +\S`)
	option     = regexp.MustCompile(`(?m)^ +(?:-\w, )?(--[a-z-]+)( \S+)?(?:  .*?(\(default .*\))?)?$`)
	optional   = regexp.MustCompile(`\[[^\]]*\]\S*`)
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
	_, below, _ := strings.Cut(help, "\nAvailable Commands:\n")
	below, _, _ = strings.Cut(below, "\n\n")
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
