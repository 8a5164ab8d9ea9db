package admin

import "strings"

// UnknownServer reports whether frontends refuse to connect, with backend.ErrUnknown.
func (h BackendHealth) UnknownServer() bool {
	return strings.HasPrefix(h.Worst.Failure.LastError, "unknown server")
}

// UnknownServerSteps are for a server that only the map names. An intruder may have written that name,
// and registering it would hand over the passwords.
func UnknownServerSteps(server string) []Step {
	return []Step{Do("do not register it").See("docs/runbooks/compromise.md").When("if you do not run this server"),
		Run(Suggest("backend add", server)).When("only if you do")}
}

// UnknownServerAdvice returns UnknownServerSteps as a sentence.
func UnknownServerAdvice(server string) string {
	return Sentence(UnknownServerSteps(server))
}
