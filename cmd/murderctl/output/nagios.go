package output

import (
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
)

// NagiosFormat follows the Monitoring Plugins Development Guidelines, "Plugin Output for Nagios". Only doctor has it.
const NagiosFormat Format = "nagios"

// PluginState is a monitoring plugin's exit code.
type PluginState int

const (
	PluginOK PluginState = iota
	PluginWarning
	PluginCritical
	PluginUnknown
)

func (s PluginState) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s] }

var pluginStates = map[string]PluginState{admin.SiteOK: PluginOK, admin.SiteWarning: PluginWarning, admin.SiteCritical: PluginCritical}

const (
	// maxPluginOutput fits a packet of NRPE's protocol 2, which ends with a NUL (include/common.h, MAX_PACKETBUFFER_LENGTH).
	maxPluginOutput = 1023
	maxPluginLine   = 200
)

// PluginResult is the output of a monitoring plugin.
type PluginResult struct {
	State   PluginState
	Summary string
	Hint    string // the last line

	performance string
	details     []string // already escaped
}

// SiteResult describes a site's health. It omits the findings' commands, which would be unsafe once escaped or truncated.
func SiteResult(h admin.SiteHealth) PluginResult {
	state, known := pluginStates[h.State]
	if !known {
		return PluginResult{State: PluginUnknown, Summary: "the response has no verdict", Hint: "check --addr"}
	}

	r := PluginResult{State: state, Summary: "no problems found", performance: performanceData(h)}
	problems := slices.DeleteFunc(slices.Clone(h.Findings), func(f admin.Finding) bool { return f.Level != admin.LevelProblem })
	if len(problems) == 0 {
		return r
	}

	r.Summary, r.Hint = headline(problems[0]), "For details and advice, run on a coordinator: sudo murderctl doctor"
	if len(problems) > 1 {
		r.Summary = fmt.Sprintf("%d problems, worst: %s", len(problems), r.Summary)
	}
	for _, f := range problems {
		line := pluginLine(fmt.Sprintf("[%s] %s", pluginStates[f.Severity()], headline(f)))
		if f.Impact != "" { // truncated separately, so that a long cause cannot displace it
			line += "\n  " + pluginLine(f.Impact)
		}
		r.details = append(r.details, line)
	}
	return r
}

// headline also describes a finding whose text the node has withheld.
func headline(f admin.Finding) string {
	subject := strings.TrimSpace(f.Kind + " " + f.Subject)
	switch {
	case f.Detail != "":
		return subject + ": " + f.Detail
	case f.Outage && f.Users > 0:
		return subject + ": mail is unavailable for " + admin.Count(f.Users, "user")
	case f.Outage:
		return subject + ": is unavailable"
	case f.Kind == "capacity":
		return subject + ": is running out of disk space, inodes or processes"
	}
	return subject + ": needs attention"
}

// performanceData has the form label=value;warn;crit;min;max. The labels never vary, because an RRD file's columns are fixed.
func performanceData(h admin.SiteHealth) string {
	return fmt.Sprintf("critical=%d;;0;0 warnings=%d;0;;0 backends_down=%d;;;0 users_without_mail=%d;;;0 "+
		"nodes_up=%d;;;0;%d voters_up=%d;;;0;%d mailboxes=%d;;;0",
		h.Critical, h.Warnings, h.BackendsDown, h.UsersWithoutMail, h.NodesUp, h.Nodes, h.VotersUp, h.Voters, h.Mailboxes)
}

// String returns the summary line, as many details as fit, and the hint.
func (r PluginResult) String() string {
	text := fmt.Sprintf("MURDER %s - %s", r.State, pluginLine(r.Summary))
	if r.performance != "" {
		text += " | " + r.performance
	}
	text += "\n"

	hint := ""
	if r.Hint != "" {
		hint = pluginLine(r.Hint) + "\n"
	}

	for i, detail := range r.details {
		line, omitted := detail+"\n", fmt.Sprintf("and %d more\n", len(r.details)-i)
		if len(text)+len(line)+len(omitted)+len(hint) > maxPluginOutput {
			return text + omitted + hint
		}
		text += line
	}
	return text + hint
}

// A "|" on any line starts performance data, and web interfaces may render the output as HTML.
var pluginEscapes = strings.NewReplacer("|", `\x7c`, "<", `\x3c`)

// pluginLine escapes and truncates text that users can influence, such as a folder's name.
func pluginLine(text string) string {
	text = pluginEscapes.Replace(admin.Printable(text))
	if len(text) > maxPluginLine {
		return strings.ToValidUTF8(text[:maxPluginLine-len("...")], "") + "..."
	}
	return text
}
