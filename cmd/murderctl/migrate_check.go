package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/config/cyrusimport"
)

// levelGood is an obstacle that is none.
const levelGood = "good"

func newMigrateCheck(c *ctl) *cobra.Command {
	cmd := &cobra.Command{
		Use: "check", Short: "See what stands against the next step", Args: cobra.NoArgs,
		Long: "--exec asks each backend, too: the command gets a small shell script on standard input, which reads a few options of\n" +
			"imapd.conf and runs \"ctl_mboxlist -mw\", which changes nothing. {server} is replaced. IMAPD_CONF names another file than\n" +
			"/etc/imapd.conf. --full compares both maps record by record; the old master's writers wait while it lists its own.",
		Example: "  murderctl migrate check --exec 'ssh root@{server} sh'\n  murderctl migrate check --full --yes",
	}
	f := cmd.Flags()
	line := f.String("exec", "", "`command` that runs a shell on a backend")
	full := f.Bool("full", false, "compare both maps")
	yes := f.Bool("yes", false, "with --full: do it, although the old master's writers wait")
	limit := f.Duration("server-timeout", 10*time.Minute, "give up when a backend takes longer")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		found := []admin.Obstacle{}
		var backends []string
		err := c.stream(cmd, migrateSilence, func(ctx context.Context, client *admin.Client, arrived func()) (err error) {
			s, err := client.Migration(ctx)
			if err != nil {
				return err
			}
			if found, err = checkStep(ctx, client, s); err != nil {
				return err
			}
			if *full {
				if !*yes { // it changes nothing, so there is no plan to compare later
					plan := admin.Plan{Command: "migrate check",
						Summary: fmt.Sprintf("the old master's writers wait while it lists %d records, some seconds for each million", max(s.Rows, s.OldRows))}
					return c.printPlan(cmd, plan, nil, codedError{errors.New(plan.Summary + ": repeat with --yes"), 1})
				}
				d, err := client.MigrationDifferences(ctx)
				if err != nil {
					return err
				}
				arrived()
				found = append(found, checkDifferences(d)...)
			}
			if *line != "" {
				backends, err = backendNames(ctx, client)
			}
			if len(backends) > 1 && !strings.Contains(*line, "{server}") {
				return usageError{fmt.Errorf("--exec would ask the same one for all %d backends: write {server} where its name belongs", len(backends))}
			}
			return err
		})
		for _, server := range backends {
			if err != nil {
				break
			}
			var more []admin.Obstacle
			more, err = c.checkBackend(cmd, server, *line, *limit)
			found = append(found, more...)
		}
		if err != nil {
			return c.unasked(err)
		}
		found = eachOnce(found)
		t := output.Table{}
		against := false
		for _, o := range found {
			against = against || o.Level == admin.ObstacleStop || o.Level == admin.ObstacleWait
			t.Row(o.Level, o.Subject, o.Detail, o.Next)
		}
		if err := c.show(cmd, found, t); err != nil {
			return err
		}
		if against {
			return exitCode(1)
		}
		return nil
	}
	return cmd
}

func good(subject, format string, args ...any) admin.Obstacle {
	return admin.Obstacle{Level: levelGood, Subject: subject, Detail: fmt.Sprintf(format, args...)}
}

// checkStep asks what the next change of phase would meet.
func checkStep(ctx context.Context, client *admin.Client, s admin.MigrationStatus) (found []admin.Obstacle, err error) {
	next := map[string]string{admin.PhaseNone: admin.MigrateFollow, admin.PhaseFollow: admin.MigrateTakeover, admin.PhaseLead: admin.MigrateFinalize}[s.Phase]
	if next == "" {
		return []admin.Obstacle{good("", "the migration is over")}, nil
	}
	a, err := client.Migrate(ctx, next, admin.MigrationRequest{})
	if err != nil {
		return nil, err
	}
	found = a.Obstacles
	if s.Problem != "" && s.Phase == admin.PhaseLead { // which does not stand against the end
		found = append(found, admin.Obstacle{Level: admin.ObstacleNote, Subject: s.Master, Detail: s.Problem, Next: "murderctl doctor"})
	} else if s.Stream == admin.StreamFollowing {
		found = append(found, good(s.Master, "the stream is complete, %.1f s late", s.Late.Seconds()))
	}
	status, err := client.Status(ctx)
	if err != nil {
		return nil, err
	}
	return append(found, checkVoters(status), good("", "this is the check for: murderctl migrate %s", next)), nil
}

func checkVoters(s admin.Status) admin.Obstacle {
	switch {
	case s.VotersUp < s.Voters:
		return admin.Obstacle{Level: admin.ObstacleWait, Detail: fmt.Sprintf("%d of %d coordinators answer", s.VotersUp, s.Voters), Next: "murderctl cluster status"}
	case s.Voters < 3:
		return admin.Obstacle{Level: admin.ObstacleNote, Detail: fmt.Sprintf("%d coordinators vote: none may fail. Three can do without one", s.Voters)}
	}
	return good("", "%d coordinators vote", s.Voters)
}

func checkDifferences(d admin.MigrationDifferences) []admin.Obstacle {
	if d.Differ == 0 {
		return []admin.Obstacle{good("", "0 records differ (%d without a partition there)", d.Partition)}
	}
	var found []admin.Obstacle
	place := func(m *admin.Mailbox) string {
		if m == nil {
			return "absent"
		}
		return m.State + " at " + m.Location
	}
	for _, e := range d.Examples {
		what := fmt.Sprintf("%s here, %s there", place(e.Here), place(e.Old))
		if e.Here != nil && e.Old != nil && e.Here.State == e.Old.State && e.Here.Server == e.Old.Server {
			what = "other rights here than there"
		}
		found = append(found, admin.Obstacle{Level: admin.ObstacleStop, Subject: e.Name, Detail: what, Next: "murderctl mailbox history " + admin.ShellWord(e.Name)})
	}
	if rest := d.Differ - len(d.Examples); rest > 0 {
		found = append(found, admin.Obstacle{Level: admin.ObstacleStop, Detail: fmt.Sprintf("%d more records differ", rest)})
	}
	return found
}

// backendScript changes nothing. It prints "option NAME: VALUE", "version V", and then what ctl_mboxlist says.
const backendScript = `
conf=${IMAPD_CONF:-/etc/imapd.conf}
PATH=$PATH:/usr/sbin:/usr/lib/cyrus/bin:/usr/lib/cyrus-imapd:/usr/libexec/cyrus-imapd:/usr/cyrus/bin:/usr/local/cyrus/bin
sed -n 's/^\(force_sasl_client_mech\|[a-z0-9_-]*_mechs\|mupdate_server\|improved_mboxlist_sort\)[[:space:]]*:/option \1:/p' "$conf"
echo "version $(cyr_info -C "$conf" version 2>/dev/null)"
case $(id -un) in cyrus) ctl_mboxlist -C "$conf" -mw ;; *) su cyrus -s /bin/sh -c "PATH='$PATH' ctl_mboxlist -C '$conf' -mw" ;; esac 2>&1
echo "exit $?"
`

// ourMechs are what a backend can sign on with here. Cyrus takes the strongest of those that its configuration allows.
var ourMechs = regexp.MustCompile(`(?i)\b(SCRAM-SHA-256|SCRAM-SHA-1|PLAIN|LOGIN|EXTERNAL)\b`)

const (
	removes     = "Remove Local Mailbox"
	deletes     = "Remove from MUPDATE"
	activates   = "Force Activate"
	nextRemoved = "find out which copy has the mail, before anybody runs ctl_mboxlist -m"
	nextPush    = "the map is wrong, which that corrects"
)

// Cyrus: ctl_mboxlist.c, mupdate_list_cb and pop_mupdate_cb.
var pushLine = regexp.MustCompile(`^(Remove Local Mailbox|Remove from MUPDATE|Remove remote flag on|Force Activate): (.*)$`)

func (c *ctl) checkBackend(cmd *cobra.Command, server, line string, limit time.Duration) ([]admin.Obstacle, error) {
	if !plainHost.MatchString(server) {
		return nil, fmt.Errorf("server %q is not fit for a command line", server)
	}
	cmd.PrintErrln("asking " + server)
	var began uint64
	err := c.stream(cmd, migrateSilence, func(ctx context.Context, client *admin.Client, _ func()) error {
		page, err := client.Mailboxes(ctx, admin.MailboxQuery{Limit: 1})
		began = page.Index
		return err
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	a, complaint := askUntilCertain(ctx, server, line)
	stop := func(next, format string, args ...any) admin.Obstacle {
		return admin.Obstacle{Level: admin.ObstacleStop, Subject: server, Detail: fmt.Sprintf(format, args...), Next: next}
	}
	if a.exit == "" { // the script has not come to its end
		return []admin.Obstacle{stop("try it by hand: "+line, "it cannot be asked: %s", complaint)}, nil
	}
	var found []admin.Obstacle
	for name, value := range a.options {
		if cyrusimport.ForcesMechs(name, a.options["mupdate_server"]) && !ourMechs.MatchString(value) {
			found = append(found, stop("allow SCRAM-SHA-256 there before it is led over", "%s: %s allows no sign-on that this cluster offers", name, value))
		}
	}
	if a.exit != "0" {
		found = append(found, stop("run it by hand there", "ctl_mboxlist -mw ends with %s: %s", a.exit, strings.Join(a.other, "; ")))
	}
	if a.order != "" {
		found = append(found, admin.Obstacle{Level: admin.ObstacleNote, Subject: server, Detail: "Cyrus " + a.version + " sorts differently",
			Next: "order = \"" + a.order + "\" at its identity or address, below [mupdate]"})
	}
	err = c.stream(cmd, migrateSilence, func(ctx context.Context, client *admin.Client, arrived func()) error {
		if err := a.forgetPassing(ctx, client, server, began, arrived); err != nil {
			return err
		}
		for _, p := range a.push {
			o := admin.Obstacle{Level: admin.ObstacleNote, Subject: p[1], Detail: fmt.Sprintf("on %s ctl_mboxlist -m would say %q", server, p[0]), Next: nextPush}
			if p[0] == removes {
				holder := "nobody"
				m, err := client.Mailbox(ctx, p[1], true)
				arrived()
				if err == nil {
					if m.Index > began { // it has just been moved
						continue
					}
					holder = m.Server
				}
				o = stop(nextRemoved, "on %s ctl_mboxlist -m would remove the local mailbox %s (held by %s)", server, p[1], holder)
				o.Subject = p[1]
			}
			found = append(found, o)
		}
		return nil
	})
	if len(found) == 0 {
		found = append(found, good(server, "the map says of it what it says itself"))
	}
	if a.unplaced > 0 {
		found = append(found, good(server, "%d mailboxes have no partition in the map, which does no harm; their rights cannot be compared", a.unplaced))
	}
	return found, err
}

const (
	// settles is how long a backend may need from a change of its own to that of the map.
	settles = 2 * time.Second
	// certain is how often in a row a backend must say the same.
	certain = 3
)

// askUntilCertain asks again when something is found: what was changing meanwhile is not said each time. Cyrus: a name
// that changes can end ctl_mboxlist, too, or make it speak of names behind it.
func askUntilCertain(ctx context.Context, server, line string) (a answer, complaint string) {
	var before [][2]string
	said := 0
	for range 2 * certain {
		a, complaint = askBackend(ctx, server, line)
		if a.exit == "0" {
			if said++; said > 1 {
				a.push = slices.DeleteFunc(a.push, func(p [2]string) bool { return !slices.Contains(before, p) })
			}
			before = a.push
		}
		if a.exit == "" || said == certain || a.exit == "0" && len(a.push) == 0 {
			return a, complaint
		}
		select {
		case <-time.After(settles):
		case <-ctx.Done():
		}
	}
	return a, complaint
}

// askBackend runs backendScript. If there is no answer, the second result says why.
func askBackend(ctx context.Context, server, line string) (a answer, complaint string) {
	ask := exec.CommandContext(ctx, "/bin/sh", "-c", strings.ReplaceAll(line, "{server}", server))
	ask.Stdin = strings.NewReader(backendScript)
	var stderr tail
	ask.Stderr = &stderr
	ask.WaitDelay = time.Second
	said, err := ask.Output()
	if err == nil {
		err = errors.New("the command has not run the script on its standard input")
	}
	return readAnswer(string(said)), fmt.Sprintf("%v: %s", err, strings.TrimSpace(string(stderr)))
}

// eachOnce leaves one line for a mailbox of which several backends speak. That it would be removed counts most.
func eachOnce(found []admin.Obstacle) []admin.Obstacle {
	once := []admin.Obstacle{}
	at := make(map[string]int)
	for _, o := range found {
		i, known := at[o.Subject]
		switch {
		case o.Next != nextPush && o.Next != nextRemoved:
			once = append(once, o)
		case !known:
			at[o.Subject] = len(once)
			once = append(once, o)
		case o.Next == nextRemoved:
			once[i] = o
		case once[i].Next == nextPush:
			once[i].Detail += "; " + o.Detail
		}
	}
	return once
}

// answer is what backendScript has found out.
type answer struct {
	options        map[string]string
	version, order string
	exit           string
	push           [][2]string // what ctl_mboxlist would do, and to which mailbox
	other          []string
	unplaced       int // left out of push for want of a partition
}

func readAnswer(said string) answer {
	a := answer{options: make(map[string]string)}
	lines := bufio.NewScanner(strings.NewReader(said))
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		word, rest, _ := strings.Cut(lines.Text(), " ")
		p := pushLine.FindStringSubmatch(lines.Text())
		switch {
		case p != nil:
			a.push = append(a.push, [2]string{p[1], p[2]})
		case word == "option":
			name, value, _ := strings.Cut(rest, ":")
			a.options[name] = strings.TrimSpace(value)
		case word == "version":
			a.version = strings.TrimPrefix(strings.TrimSpace(rest), "version: ")
			a.order = cyrusimport.Order(a.version, strings.HasPrefix(a.options["improved_mboxlist_sort"], "y"))
		case word == "exit":
			a.exit = rest
		case len(a.other) < 5:
			a.other = append(a.other, lines.Text())
		}
	}
	return a
}

// forgetPassing leaves out what has changed in the map since began, and what would only be sent because the old master has
// lost the partition (Cyrus 3.6 and later: after RENAME and DELETE).
func (a *answer) forgetPassing(ctx context.Context, client *admin.Client, server string, began uint64, arrived func()) error {
	if len(a.push) == 0 {
		return nil
	}
	known := make(map[string]*admin.Mailbox)
	for _, p := range a.push {
		known[p[1]] = nil
	}
	err := client.EachMailbox(ctx, admin.MailboxQuery{Server: server}, func(m admin.Mailbox) error {
		arrived()
		if _, said := known[m.Name]; said {
			known[m.Name] = &m
		}
		return nil
	})
	a.push = slices.DeleteFunc(a.push, func(p [2]string) bool {
		m := known[p[1]]
		switch p[0] {
		case activates:
			if m != nil && strings.HasSuffix(m.Location, "!") {
				a.unplaced++
				return true
			}
			return m != nil && m.Index > began
		case deletes:
			return m == nil || m.Index > began
		}
		return false
	})
	return err
}
