package cutover

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/config/cyrusimport"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrusconf/syntax"
	"murder/internal/cyrustool"
)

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
	nextRemoved = "find out which copy has the mail before you run ctl_mboxlist -m anywhere: " +
		"see docs/guides/migration.md#the-check-reports-a-backend"
	nextPush = "the map is wrong; to correct it, run on that backend: " + cyrustool.Prefix + "ctl_mboxlist -m"
)

// Cyrus: ctl_mboxlist.c, mupdate_list_cb and pop_mupdate_cb.
var pushLine = regexp.MustCompile(`^(Remove Local Mailbox|Remove from MUPDATE|Remove remote flag on|Force Activate): (.*)$`)

// BackendCheck finds out what ctl_mboxlist -m would do on one backend, and whether it could authenticate here.
// It changes nothing.
type BackendCheck struct {
	Server  string
	Command string        // how Shell reaches the backend, for messages
	Timeout time.Duration // for all runs of Shell together
	// Shell runs a script on the backend. diagnosis is reported if the script did not finish.
	Shell func(ctx context.Context, script string) (stdout, diagnosis string)
	// Node runs f with a client of the admin API; f calls progress whenever data arrives.
	Node func(f func(ctx context.Context, client *admin.Client, progress func()) error) error
}

// Run performs the check.
func (b BackendCheck) Run(ctx context.Context) ([]admin.Obstacle, error) {
	server := b.Server
	var began uint64
	err := b.Node(func(ctx context.Context, client *admin.Client, _ func()) error {
		page, err := admin.ListMailboxes.WithQuery(admin.MailboxQuery{Limit: 1}.Values()).Do(ctx, client)
		began = page.Index
		return err
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.Timeout)
	defer cancel()
	a, complaint := b.runUntilStable(ctx)
	stop := func(next, format string, args ...any) admin.Obstacle {
		return admin.Obstacle{Level: admin.ObstacleStop, Subject: server, Detail: fmt.Sprintf(format, args...), Next: next}
	}
	if a.exit == "" { // the script has not come to its end
		return []admin.Obstacle{stop("try it manually: "+b.Command, "cannot be queried: %s", complaint)}, nil
	}
	var found []admin.Obstacle
	for name, value := range a.options {
		if cyrusimport.ForcesMechs(name, a.options["mupdate_server"]) && !ourMechs.MatchString(value) {
			found = append(found, stop("allow SCRAM-SHA-256 there before you switch it to this cluster", "%s: %s allows no SASL mechanism that this cluster offers", name, value))
		}
	}
	if a.exit != "0" {
		found = append(found, stop("run it manually there", "ctl_mboxlist -mw failed with %s: %s", a.exit, strings.Join(a.other, "; ")))
	}
	err = b.Node(func(ctx context.Context, client *admin.Client, arrived func()) error {
		if err := a.forgetPassing(ctx, client, server, began, arrived); err != nil {
			return err
		}
		for _, p := range a.push {
			o := admin.Obstacle{Level: admin.ObstacleNote, Subject: p[1], Detail: fmt.Sprintf("on %s ctl_mboxlist -m would report %q", server, p[0]), Next: nextPush}
			if p[0] == removes {
				holder := "nobody"
				m, err := admin.GetMailbox.At(p[1]).WithFlag("consistent", true).Do(ctx, client)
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
		found = append(found, good(server, "the map matches its mailbox list"))
	}
	if a.unplaced > 0 {
		found = append(found, good(server, "%d mailboxes have no partition in the map; this is harmless, but their ACLs cannot be compared", a.unplaced))
	}
	return append(found, a.releaseNotes(server)...), err
}

// releaseNotes says what an older Cyrus needs. Before 3.2, cyr_info prints no version (see cyrushost.Tools.CheckRelease).
func (a answer) releaseNotes(server string) (notes []admin.Obstacle) {
	if a.version == "" && a.exit != "0" { // Cyrus's programs may not be in the PATH
		return nil
	}

	if cyrusadmin.ParseVersion(a.version).Check() != nil {
		notes = append(notes, admin.Obstacle{Level: admin.ObstacleNote, Subject: server,
			Detail: "Cyrus is older than 3.2: " + cyrusadmin.OldLimits, Next: "after the migration, " + cyrusadmin.OldAdvice})
	}

	version := cmp.Or(a.version, "3.0 or earlier")
	improved, _ := syntax.Switch(a.options["improved_mboxlist_sort"])
	if order := cyrusimport.Order(version, improved); order != "" {
		notes = append(notes, admin.Obstacle{Level: admin.ObstacleNote, Subject: server, Detail: "Cyrus " + version + " sorts differently",
			Next: "order = \"" + order + "\" for its identity or address, under [mupdate]"})
	}
	return notes
}

const (
	// settles is how long a backend may need from a change of its own to that of the map.
	settles = 2 * time.Second
	// certain is how often in a row a backend must say the same.
	certain = 3
)

// runUntilStable asks again when something is found: what was changing meanwhile is not said each time. Cyrus: a name
// that changes can end ctl_mboxlist, too, or make it speak of names behind it.
func (b BackendCheck) runUntilStable(ctx context.Context) (a answer, complaint string) {
	var before [][2]string
	said := 0
	for range 2 * certain {
		var stdout string
		stdout, complaint = b.Shell(ctx, backendScript)
		a = readAnswer(stdout)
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

// Merge leaves one line for a mailbox of which several backends speak. That it would be removed counts most.
func Merge(found []admin.Obstacle) []admin.Obstacle {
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
	options  map[string]string
	version  string
	exit     string
	push     [][2]string // what ctl_mboxlist would do, and to which mailbox
	other    []string
	unplaced int // left out of push for want of a partition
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
