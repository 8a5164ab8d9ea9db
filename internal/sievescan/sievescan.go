// Package sievescan lists the commands of a Sieve script (RFC 5228) that can keep mail out of the inbox or forward it.
// It evaluates no test but true and false. Cyrus has compiled the script, so its syntax is not checked.
package sievescan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	maxScripts = 32  // with those that are included
	maxActions = 500 // of each command, so that no other can displace a redirect
	maxDepth   = 100
)

// The commands that are reported.
const (
	Discard  = "discard"
	Reject   = "reject" // also ereject
	Redirect = "redirect"
	Notify   = "notify"   // RFC 5435; with variables, it can send the text of a message
	FileInto = "fileinto" // also snooze and implicit_keep_target
	Include  = "include"  // only of a script that was not read
)

// Snoozed is the target of snooze: a special use, and not a name (Cyrus: lmtp_sieve.c, sieve_snooze).
const Snoozed = `\Snoozed`

// harmless are the commands that neither keep a message out of the inbox nor forward it (Cyrus 3.6 and 3.12: sieve/sieve.y).
var harmless = strings.Fields(`require set setflag addflag removeflag mark unmark addheader deleteheader vacation denotify log
	processimip processcalendar`)

// Action is one command.
type Action struct {
	Command string
	Target  string // the address, folder or script
	Script  string
	Line    int
	// Always means that it applies to every message. For Discard, no other command saves the message either.
	Always bool
	Copy   bool // RFC 3894
}

// reach says for which messages a command runs.
type reach int

const (
	never reach = iota
	sometimes
	always
)

type scanner struct {
	read    func(name string) (text string, ok bool)
	scripts []string
	actions []Action
	running reach // not ended by stop
	saves   bool  // some command stores or forwards mail

	counts     map[string]int // of the actions, by command
	incomplete string
}

// script is the state within one script.
type script struct {
	lexer
	name    string
	running reach // not ended by return
}

// Actions returns those of a script and of the personal scripts that it includes. read returns their texts.
// If there may be more actions, incomplete says why.
func Actions(name string, read func(name string) (text string, ok bool)) (actions []Action, incomplete string) {
	s := scanner{read: read, running: always, counts: map[string]int{}}
	if !s.scan(name, always) {
		return nil, "it is empty or could not be read"
	}

	// RFC 5228 section 4.4: discard cancels only the implicit keep.
	for i, a := range s.actions {
		s.actions[i].Always = a.Always && (a.Command != Discard || !s.saves)
	}
	return s.actions, s.incomplete
}

// Globals returns the names of the server's scripts that one script includes (RFC 6609), under any condition.
func Globals(text string) (names []string) {
	for l := (lexer{rest: text}); l.rest != ""; {
		if c := l.command(); c.includesGlobal() {
			names = append(names, c.text)
		}
	}
	return names
}

// Required returns the extensions that a script requires (RFC 5228 section 3.2), which only its first commands can do.
func Required(text string) (extensions []string) {
	l := lexer{rest: text}
	for c := l.command(); c.name == "require"; c = l.command() {
		extensions = append(extensions, c.recipients...)
	}
	return extensions
}

func (c command) includesGlobal() bool {
	return c.name == Include && slices.Contains(c.words, ":global")
}

// skip records that a part of the script was not checked. That part may do anything.
func (s *scanner) skip(why string) {
	s.saves, s.running = true, min(s.running, sometimes)
	s.incomplete = cmp.Or(s.incomplete, why)
}

func (s *scanner) scan(name string, r reach) (ok bool) {
	if slices.Contains(s.scripts, name) {
		return true
	}
	if len(s.scripts) == maxScripts {
		s.skip(fmt.Sprintf("it includes more than %d scripts", maxScripts-1))
		return false
	}

	s.scripts = append(s.scripts, name)
	text, ok := s.read(name)
	sc := &script{lexer: lexer{rest: text, line: 1}, name: name, running: always}
	s.block(sc, r, 0)
	if sc.doubtful > 0 || sc.rest != "" {
		s.skip(fmt.Sprintf("line %d of %q has unusual syntax", cmp.Or(sc.doubtful, sc.line), name))
	}
	return ok
}

func (s *scanner) block(sc *script, outer reach, depth int) {
	if depth > maxDepth {
		s.skip(fmt.Sprintf("it has more than %d nested blocks", maxDepth))
		sc.rest = ""
		return
	}

	untaken := always // by the earlier branches of an if
	for {
		c := sc.command()
		r := min(outer, s.running, sc.running)

		switch c.end {
		case ';':
			s.execute(sc, c, r)
		case '{':
			if c.name != "elsif" && c.name != "else" {
				untaken = always
			}
			s.block(sc, min(r, untaken, c.test()), depth+1)
			untaken = min(untaken, always-c.test())
		default:
			return
		}
	}
}

// test says for which messages the test of a block is true. Roundcube writes "if true" for a rule without a condition,
// and "if false" for a disabled one.
func (c command) test() reach {
	words := strings.TrimPrefix(strings.TrimPrefix(strings.Join(c.words, " "), "allof "), "anyof ")
	switch {
	case c.name == "else", words == "true":
		return always
	case words == "false":
		return never
	}
	return sometimes
}

func (s *scanner) execute(sc *script, c command, r reach) {
	if r == never {
		return
	}
	report := func(command, target string) {
		s.counts[command]++
		if s.counts[command] > maxActions {
			s.skip(fmt.Sprintf("it has more than %d %s commands", maxActions, command))
			return
		}
		s.actions = append(s.actions, Action{Command: command, Target: target, Script: sc.name, Line: c.line,
			Always: r == always, Copy: slices.Contains(c.words, ":copy")})
	}

	switch c.name {
	case "stop":
		s.running = always - r
	case "return":
		sc.running = always - r
	case "keep", "error": // after an error, Cyrus keeps the message
		s.saves = true
	case "snooze":
		s.saves = true
		report(FileInto, Snoozed)
	case "implicit_keep_target":
		r = sometimes // any other action cancels it (Cyrus 3.10: sieve/bc_eval.c)
		report(FileInto, c.text)
	case Discard:
		report(Discard, "")
	case Reject, "ereject":
		report(Reject, "")
	case Redirect, FileInto:
		s.saves = true
		report(c.name, c.text)
	case Notify:
		report(Notify, strings.Join(c.recipients, " "))
	case Include:
		scanned := !c.includesGlobal() && s.scan(c.text, r)
		if !scanned {
			s.saves, s.running = true, min(s.running, sometimes) // it may do anything
			report(Include, c.text)
		}
	default:
		if !slices.Contains(harmless, c.name) {
			s.skip(fmt.Sprintf("line %d of %q has the unknown command %.40q", c.line, sc.name, c.name))
		}
	}
}
