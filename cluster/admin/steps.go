package admin

import (
	"slices"
	"strings"
)

// Diagnosis names the case of a finding, and says what to do.
type Diagnosis struct {
	Title   string `json:"title,omitempty"`   // what is wrong, in a few words
	Verdict string `json:"verdict,omitempty"` // the case within the kind, for scripts, such as down or ahead
	Steps   []Step `json:"steps,omitempty"`
	Next    string `json:"next,omitempty"` // the steps as one sentence
}

// Diagnose returns a Diagnosis. It drops empty steps.
func Diagnose(verdict, title string, steps ...Step) Diagnosis {
	d := Diagnosis{Title: title, Verdict: verdict}
	d.Advise(steps...)
	return d
}

// Advise replaces the steps.
func (d *Diagnosis) Advise(steps ...Step) {
	d.Steps = slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return s == Step{} })
	d.Next = Sentence(d.Steps)
}

// Lines returns one line for each step. A command ends its line, so that it can be copied.
func (d Diagnosis) Lines() (lines []string) {
	if len(d.Steps) == 0 && d.Next != "" {
		return []string{d.Next}
	}

	for i, s := range d.Steps {
		line := s.String()
		if i > 0 && s.Condition == "" {
			line = "then " + line
		}
		lines = append(lines, line)
	}
	return lines
}

// Step is one thing to do about a finding.
type Step struct {
	// Condition is for the operator to judge. It also covers the following steps that have none.
	Condition string `json:"condition,omitempty"`
	Host      string `json:"host,omitempty"`    // where to do it; without one, a command runs on any coordinator
	Action    string `json:"action,omitempty"`  // work by hand, or what the command is for
	Command   string `json:"command,omitempty"` // for root's shell; capitals mark a value that the cluster cannot know
	Page      string `json:"page,omitempty"`    // of the manual
}

// Conditions that several findings share.
const (
	IfLost           = "if that server is lost"
	IfNeedsNoReplica = "if one copy of its mail is enough"
)

// Reporter is the Host for the node that has the finding. The list of all findings has the names instead.
const Reporter = "that node"

// Do returns a step that is done by hand.
func Do(action string) Step { return Step{Action: action} }

// Run returns a step that is a command.
func Run(command string) Step { return Step{Command: command} }

// See returns a step that the manual describes.
func See(page string) Step { return Step{Page: page} }

// Run adds a command.
func (s Step) Run(command string) Step {
	s.Command = command
	return s
}

// See adds a page of the manual.
func (s Step) See(page string) Step {
	s.Page = page
	return s
}

// On adds a host.
func (s Step) On(host string) Step {
	s.Host = host
	return s
}

// When adds a condition, with its first word: "if it is lost", "to empty it".
func (s Step) When(condition string) Step {
	s.Condition = condition
	return s
}

// When makes several steps depend on a condition.
func When(condition string, steps []Step) []Step {
	return append([]Step{steps[0].When(condition)}, steps[1:]...)
}

// Lead is all of the step that comes before its command.
func (s Step) Lead() string {
	var host, page string
	if s.Host != "" {
		host = "on " + s.Host
	}
	if s.Page != "" {
		page = "see " + s.Page
	}
	return joinSet(": ", s.Condition, joinSet(", ", host, s.Action), page)
}

func (s Step) String() string { return joinSet(": ", s.Lead(), s.Command) }

func joinSet(separator string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), separator)
}

// Sentence writes steps on one line.
func Sentence(steps []Step) string {
	var text strings.Builder
	for i, s := range steps {
		switch {
		case i == 0:
		case s.Condition != "":
			text.WriteString("; ")
		case steps[i-1].Command != "":
			text.WriteString(", then ")
		default:
			text.WriteString("; then ")
		}
		text.WriteString(s.String())
	}
	return text.String()
}
