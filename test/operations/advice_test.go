package operations

import (
	"regexp"
	"slices"
	"strings"
)

// advice is a command that a message recommends.
type advice struct {
	args        []string // without "murderctl"
	conditional bool     // it follows an "if", which the operator has to judge
}

var (
	// repairs are the commands that an operator would run. Those that only show something are left out.
	repairs = regexp.MustCompile(`murderctl (move (?:retry|abort|resume)|mailbox (?:resolve|restore-record|remove-record|release|delete-copy)|` +
		`backend (?:resync|check|add|remove|forget|return|fail-over|switch-over|replica (?:set|sync|remove|dismiss))) ` +
		`((?:\.#|[^;,:#()\n])*)`)
	// An argument is a flag, a server, a mailbox, the number of a plan or move, a weaker mode, or the placeholder of --holder.
	argument = regexp.MustCompile(`^(--[a-z=-]+|be\d\.rig\.test|\S*(user\.|murder-|board)\S+|\S*` + sharedRoot + `\S*|` +
		`\d[\d./-]*|prefer|off|SERVER)$`)
	condition = regexp.MustCompile(`(?i)(^|[;,] |\. )(if|once|unless) [^;\n]*$`)
)

// recommended finds the commands in a message. A command ends at the first word that is not an argument.
func recommended(message string) []advice {
	var all []advice
	for line := range strings.Lines(strings.ReplaceAll(message, "--holder BACKEND", "--holder SERVER")) {
		for from := 0; ; {
			at := repairs.FindStringSubmatchIndex(line[from:])
			if at == nil {
				break
			}
			a := advice{args: strings.Fields(line[from+at[2] : from+at[3]]), conditional: condition.MatchString(line[:from+at[0]])}
			verbs := len(a.args)
			for _, word := range strings.Fields(line[from+at[4] : from+at[5]]) {
				trimmed := strings.Trim(strings.TrimSuffix(word, "."), `'"`)
				if !argument.MatchString(trimmed) {
					break
				}
				if a.args = append(a.args, trimmed); strings.HasSuffix(word, ".") {
					break
				}
			}
			if slices.ContainsFunc(a.args[verbs:], func(word string) bool { return !strings.HasPrefix(word, "--") }) {
				all = append(all, a)
			}
			from += at[3]
		}
	}
	return all
}

func (a advice) is(words ...string) bool {
	return len(a.args) > len(words) && slices.Equal(a.args[:len(words)], words)
}
