package backendcheck

import (
	"strings"

	"murder/internal/backend"
)

// LoginLimit is the result for logins that these options have refused.
func LoginLimit(options ...string) Result {
	var lines []string
	for _, option := range options {
		lines = append(lines, option+": 0")
	}
	r := result("maxlogins", Problem, "the backend refuses logins because of %s", strings.Join(options, " and "))
	r.Optional = true // it still serves other sessions
	return r.fix(ImapdConf, "also with a service's prefix; limit clients with the frontends' max_per_address and max_per_user instead", lines...)
}

func limited(err error) (r Result, ok bool) {
	options := backend.ReachedLimits(err)
	return LoginLimit(options...), len(options) > 0
}
