package operations

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// options are the settings that a configuration can have, each with its values. The first value is the default.
var options = map[string][]string{
	"separator":     {"dot", "slash"},
	"domains":       {"no", "yes"},
	"delete":        {"delayed", "immediate"},
	"expunge":       {"delayed", "immediate"},
	"conversations": {"no", "yes"},
	"archive":       {"no", "yes"},
	"metadata":      {"no", "yes"},
	"layout":        {"current", "legacy", "upgraded"}, // upgraded: the first users have the layout from before Cyrus 3.6
	"replicas":      {"0", "1", "2"},                   // be3 is the replica of be1, and be4 that of be2
	// relay: the servers are set up once, as murderctl says, and never edited. direct: they replicate to each other, and
	// the operator heeds the manual's warnings about that.
	"replication": {"relay", "direct"},
	// one: a coordinator, a frontend and the Cyrus servers share loopback. separate: c1 to c3, f1, f2 and each Cyrus server
	// have their own host, and use TLS. agents: each Cyrus host also has an agent.
	"hosts": {"one", "separate", "agents"},
	// The operator sets this mode on each new pair that uses the relay, and relaxes it when advised to.
	"sync": {"off", "require", "prefer"},
	"log":  {"info", "debug"}, // crash-at needs debug
	// c1 backs the mail up. The simulation skips that.
	"backups": {"no", "yes"},
}

// verbs are the kinds of steps, with the number of their arguments.
var verbs = map[string]int{
	// Users.
	"deliver": 1, "append": 2, "expunge": 2, "rename-folder": 2, "delete-folder": 2, "grant": 2, "revoke": 2,
	"resend": 1, "flood": 1, "copy-many": 1, "fill-history": 0, "begin-changes": 1, "end-changes": 2,
	// Administrators of Cyrus.
	"create-user": 2, "delete-user": 1, "rename-user": 2, "expire": 1, "sync-all": 1,
	// The operator.
	"move": 2, "move-slowly": 2, "undo": 1, "abort": 1, "drain": 1, "discard": 2, "check": 0, "doctor": 0, "advice": 0,
	"fail-over": 1, "switch-over": 1, "return": 1, "return-discard": 1, "replica-set": 2, "replica-remove": 1, "remove-and-add": 1,
	"save-map": 0, "restore-map": 0, "lock": 1, "unlock": 1, "undelete": 2, "wait": 0, "wait-cleanup": 0,
	"pause": 0, "replica-release": 1, "end-replication": 1, "backup": 0, "restore-mail": 1,
	// Faults, and their repair.
	"kill": 1, "hang": 1, "boot": 1, "stop-replication": 1, "start-replication": 1, "snapshot": 1, "restore-disk": 1, "lose-disk": 1,
	"restart-coordinator": 0, "crash-at": 1, "replace-spool": 1, "restore-at-once": 1,
	// Faults of a synchronous pair, their repair, and the check that the pair recovers without the operator.
	"break-log": 1, "mute-lmtpd": 1, "refuse": 2, "refuse-shared": 1, "kill-midway": 1,
	"repair-cyrus": 0, "await-protected": 1,
	// Faults of hosts, their repair, and the check that mail is delivered and replicated despite them.
	"power-off": 1, "freeze": 1, "cut": 2, "drop-from": 2, "drop-to": 2,
	"slow": 1, "spool": 2, "repair-hosts": 0, "await-replica": 1, "await-one-problem": 1,
}

// scriptedKinds are the objectKinds for end-changes. These sites have no httpd, and their operator would not know new users.
var scriptedKinds = []string{"flags", "seen", "seen-by-other", "expunge", "close", "pop3", "annotation", "folder", "acl", "quota",
	"subscription", "metadata", "script"}

// hostFaults are the verbs that need separate hosts. Their first argument is a host, or "leader".
var hostFaults = []string{"power-off", "freeze", "cut", "drop-from", "drop-to", "slow", "spool"}

// userOnlyVerbs do not apply to sharedRoot.
var userOnlyVerbs = []string{"delete-user", "rename-user", "lock", "unlock"}

// jobVerbs are the verbs that can start a job.
var jobVerbs = []string{"move", "move-slowly", "undo", "drain", "fail-over", "switch-over", "return", "return-discard"}

// spoolStates are the values for the last argument of spool.
var spoolStates = []string{"full", "read-only", "gone"}

var (
	coordinators = []string{"c1", "c2", "c3"}
	frontends    = []string{"f1", "f2"}
)

// config has the options that differ from their defaults.
type config map[string]string

func (c config) get(option string) string {
	if value, ok := c[option]; ok {
		return value
	}
	return options[option][0]
}

func (c config) is(option, value string) bool { return c.get(option) == value }

func (c config) hasHosts() bool  { return !c.is("hosts", "one") }
func (c config) hasAgents() bool { return c.is("hosts", "agents") }

func (c config) synchronous() bool { return !c.is("sync", "off") && c.is("replication", "relay") }

// unmodelledOptions have no effect in the simulation.
var unmodelledOptions = []string{"conversations", "archive", "metadata", "layout"}

func (c config) replicas() int { return slices.Index(options["replicas"], c.get("replicas")) }

// step is a verb and its arguments.
type step []string

func (s step) String() string { return strings.Join(s, " ") }

// script is one run. It begins with the users ann and bob on be1 and cat on be2, who have mail in all their folders.
type script struct {
	config config
	steps  []step
}

func (s script) String() string {
	lines := []string{"config"}
	for _, option := range slices.Sorted(maps.Keys(s.config)) {
		lines[0] += " " + option + "=" + s.config[option]
	}
	for _, st := range s.steps {
		lines = append(lines, st.String())
	}
	return strings.Join(lines, "\n") + "\n"
}

// parseScript reads what String writes. Text from # to the end of a line is a comment.
func parseScript(text string) (script, error) {
	s := script{config: config{}}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if words[0] == "config" {
			for _, word := range words[1:] {
				option, value, _ := strings.Cut(word, "=")
				if !slices.Contains(options[option], value) {
					return s, fmt.Errorf("unknown setting %q", word)
				}
				s.config[option] = value
			}
		} else if count, ok := verbs[words[0]]; ok && count == len(words)-1 {
			s.steps = append(s.steps, words)
		} else if count, ok := unattendedVerbs[words[0]]; ok && count == len(words)-1 {
			s.steps = append(s.steps, words)
		} else {
			return s, fmt.Errorf("unknown step, or wrong number of arguments: %q", step(words))
		}
	}
	return s, nil
}

// shrink returns a script that still fails, and from which no step or option can be removed. It removes large chunks
// first, because a trial takes seconds. fails returns how many steps ran until the failure, and false if there was none.
func shrink(s script, fails func(script) (int, bool)) script {
	try := func(c config, steps []step) bool {
		ran, failed := fails(script{c, steps})
		if failed {
			s = script{c, steps[:ran]}
		}
		return failed
	}
	for size := max(len(s.steps)/2, 1); ; size = max(size/2, 1) {
		before := len(s.steps)
		for end := len(s.steps); end > 0; end = min(end-size, len(s.steps)) {
			try(s.config, slices.Concat(s.steps[:max(end-size, 0)], s.steps[end:]))
		}
		if size == 1 && len(s.steps) == before {
			break
		}
	}
	if len(s.config) > 1 && s.config.replicas() > 0 && try(config{"replicas": s.config["replicas"]}, s.steps) { // the usual result
		return s
	}
	for _, option := range slices.Sorted(maps.Keys(s.config)) {
		c := maps.Clone(s.config)
		delete(c, option)
		try(c, s.steps)
	}
	return s
}
