package cyrusconf

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Section is a part of cyrus.conf. Cyrus reads only the first of each name (masterconf.c, masterconf_getsection).
type Section string

const (
	Start    Section = "START"
	Services Section = "SERVICES"
	Events   Section = "EVENTS"
	Daemon   Section = "DAEMON"
)

const (
	syncPort    = "2005"
	pushCommand = "ctl_mboxlist -m"
)

// Entry is a line of cyrus.conf.
type Entry struct {
	Section Section
	// Name is also the prefix of a service's own options, so "lmtp" and "csync" matter.
	Name    string
	Command string // the program
	Args    []string
	Listen  string
	Params  []string // the others as written, such as maxchild=100
	// Stock marks what every packaged cyrus.conf has in some form. It is for a complete new file, and must not be added to an
	// existing one: cyr_expire would purge mail that the site keeps for longer.
	Stock bool
}

// Cmd returns the value of the entry's cmd parameter.
func (e Entry) Cmd() string {
	return strings.Join(append([]string{e.Command}, e.Args...), " ")
}

// String returns the entry's line, without indentation.
func (e Entry) String() string {
	words := []string{fmt.Sprintf(`%-11s cmd="%s"`, e.Name, e.Cmd())}
	if e.Listen != "" {
		words = append(words, `listen="`+e.Listen+`"`)
	}
	return strings.Join(append(words, e.Params...), " ")
}

// RenderEntries returns the sections that have entries.
func RenderEntries(entries []Entry) string {
	lines := map[Section]string{}
	for _, e := range entries {
		lines[e.Section] += "  " + e.String() + "\n"
	}

	var b strings.Builder
	for _, section := range []Section{Start, Services, Events, Daemon} {
		if lines[section] != "" {
			fmt.Fprintf(&b, "%s {\n%s}\n", section, lines[section])
		}
	}
	return b.String()
}

// Entries returns a complete cyrus.conf.
func (s Server) Entries() []Entry {
	p, l := s.Paths, s.Listen
	imap, pop3, flags := "143", "110", " -U 30"
	if s.TLS.Mode == TLSImplicit {
		imap, pop3, flags = "993", "995", " -s -U 30"
	}

	return append([]Entry{
		stock(p.Tool(Start, "recover", "ctl_cyrusdb -r")),

		p.Service("imap", "imapd"+flags, cmp.Or(l.IMAP, imap), "maxchild=1000"),
		p.Service("pop3", "pop3d"+flags, cmp.Or(l.POP3, pop3), "maxchild=200"),
		p.Service("sieve", "timsieved", cmp.Or(l.Sieve, "4190"), "maxchild=100"),
		p.Service("lmtp", "lmtpd", cmp.Or(l.LMTP, "2003"), "maxchild=100"),
		stock(p.Service("lmtpunix", "lmtpd", p.run("socket/lmtp"), "maxchild=20")),
		stock(p.Service("notify", "notifyd", p.run("socket/notify"), `proto="udp"`, "prefork=1")),

		s.pushEntry(),
		stock(p.Tool(Events, "checkpoint", "ctl_cyrusdb -c", "period=30")),
		stock(p.Tool(Events, "delprune", "cyr_expire -E 3 -D 28 -X 28", "at=0401")),
		stock(p.Tool(Events, "tlsprune", "tls_prune", "at=0401")),

		// Without idled, IDLE polls once a minute. In DAEMON it does not fork, and the master restarts it (idled.c, CYRUS_ISDAEMON).
		p.entry(Daemon, "idled", p.Services, "idled", nil),
	}, s.ReplicationEntries()...)
}

// pushEntry is an event, which runs at startup and then after its period, a year. In START, the push would stop Cyrus when no
// coordinator is up.
func (s Server) pushEntry() Entry {
	e := s.Paths.Tool(Events, "murderpush", pushCommand, "period=525600")
	if !s.PushOnce {
		e.Command, e.Args = cmp.Or(s.Paths.Push, PushPath), nil
	}
	return e
}

// ReplicationEntries returns the part of Entries that a pair needs.
func (s Server) ReplicationEntries() []Entry {
	if s.Replication == nil {
		return nil
	}
	return []Entry{
		s.Paths.Service("csync", "sync_server", cmp.Or(s.Listen.Sync, syncPort)),
		s.Paths.Tool(Daemon, "syncclient", "sync_client -R -L"), // it exits whenever its connection closes
	}
}

// PushScript returns the program that the murderpush event runs. Install it at PushPath, or at Paths.Push, with mode 755.
func (s Server) PushScript() string {
	push := s.Paths.Tool(Events, "", pushCommand).Cmd()
	if s.Paths.Tools == "" {
		push = "/usr/sbin/cyrus " + push
	}
	return fmt.Sprintf(`#!/bin/sh
# Reports this server's mailboxes to the cluster, and retries until that succeeds.
exec 9>%s
flock -n 9 || exit 0
until %s; do sleep 30; done
`, s.Paths.run("murder-push.lock"), push)
}

// Service returns an entry of SERVICES. cmd is a program's name and its arguments.
func (p Paths) Service(name, cmd, listen string, params ...string) Entry {
	e := p.entry(Services, name, p.Services, cmd, params)
	e.Listen = listen
	return e
}

// Tool returns an entry that runs an administrative program.
func (p Paths) Tool(section Section, name, cmd string, params ...string) Entry {
	return p.entry(section, name, p.Tools, cmd, params)
}

func (p Paths) entry(section Section, name, dir, cmd string, params []string) Entry {
	words := strings.Fields(cmd)
	if p.ImapdConf != "" {
		words = slices.Insert(words, 1, "-C", p.ImapdConf)
	}
	return Entry{Section: section, Name: name, Command: path.Join(dir, words[0]), Args: words[1:], Params: params}
}

func (p Paths) run(name string) string { return path.Join(cmp.Or(p.Run, "/run/cyrus"), name) }

func stock(e Entry) Entry {
	e.Stock = true
	return e
}
