//go:build cyrus

package operations

import (
	"fmt"
	"strings"

	"murder/test/kit/manual"
)

// runbook runs the commands of a page on a site with two pairs.
type runbook struct {
	site  *site
	page  *manual.Page
	names *strings.Replacer // from the page's servers to the site's
}

func (s *site) openRunbook(name string) runbook {
	page, err := manual.Read("../../docs/runbooks/" + name)
	must(err)
	return runbook{s, page, strings.NewReplacer("be1r", s.servers[2].Server, "be2r", s.servers[3].Server,
		"be1", s.servers[0].Server, "be2", s.servers[1].Server)}
}

// next returns the next block of commands below a heading.
func (r runbook) next(heading string) string {
	block, err := r.page.Take(heading)
	must(err)
	return block
}

// try runs a block until a command fails, and returns what the operator sees.
func (r runbook) try(block string) (screen string, ok bool) {
	for line := range strings.Lines(r.names.Replace(block)) {
		args, found := strings.CutPrefix(line, "murderctl ")
		if !found {
			fail(brokenTest, "not a murderctl command: "+line)
		}

		out, messages, succeeded := r.site.murderctl(strings.Fields(args)...)
		r.site.note("$ " + line + messages + out)
		screen += messages + out
		if !succeeded {
			return screen, false
		}
	}
	return screen, true
}

// run fails unless the next block succeeds at the first attempt.
func (r runbook) run(heading string) {
	block := r.next(heading)
	if screen, ok := r.try(block); !ok {
		fail(stopped, block+screen)
	}
}

// await repeats the next block, which must change nothing, until it prints a text that many times.
func (r runbook) await(heading, text string, times int) {
	block, text := r.next(heading), r.names.Replace(text)
	shown := await(r.site.commandLimit, func() bool {
		screen, _ := r.try(block) // plans and reports of problems do not exit with 0
		return strings.Count(screen, text) >= times
	})
	if !shown {
		fail(unhealthy, fmt.Sprintf("%sdoes not print %q %d times", block, text, times))
	}
}

// checkComplete fails if the page has commands that have not run.
func (r runbook) checkComplete() {
	if left := r.page.Left(); len(left) > 0 {
		fail(brokenTest, "commands that the test does not run: "+strings.Join(left, "\n"))
	}
}
