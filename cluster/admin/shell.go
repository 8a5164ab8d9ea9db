package admin

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[A-Za-z0-9._@+/-]+$`)

// ShellWord is a name as it stands in a command that an operator is told to type. Users choose the names of their folders.
func ShellWord[S ~string](name S) string {
	if plainWord.MatchString(string(name)) {
		return string(name)
	}
	return "'" + strings.ReplaceAll(string(name), "'", `'\''`) + "'"
}
