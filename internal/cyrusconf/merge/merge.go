// Package merge adds what package cyrusconf requires to a server's existing imapd.conf and cyrus.conf.
//
// Lines that need no change stay as they are, byte for byte. A change that affects the site's users or rights gets a note, and
// one that the operator must decide is a conflict. The package writes no files.
package merge

import (
	"cmp"
	"fmt"
	"slices"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
	"murder/internal/fileplan"
)

// Host is what the files do not say about a server.
type Host struct {
	Hostname string // Cyrus's default for servername
	HasMail  bool   // it has at least one mailbox
	Group    string // Cyrus's group, which may read files with passwords; by default cyrus_group, or "mail"
	// HasAccounts means that the caller creates no accounts, so the way that passwords are checked must stay as it is.
	HasAccounts bool
	// NewSASLDB is where the caller will create a database, if the host has none.
	NewSASLDB string
	// Installed reports whether the first word of a cmd in cyrus.conf can be run. If it is nil, all can.
	Installed func(program string) bool
	MaxChild  MaxChild
}

// Result has either the changes or the conflicts that prevent them.
type Result struct {
	Files     []fileplan.File // only those whose content or mode must change
	Notes     []string
	Conflicts []Conflict
	SASL      SASL
}

// Conflict is an option or entry that the operator must change first.
type Conflict struct {
	Name, File      string
	Line            int // 0 if it is not in the file
	Problem, Remedy string
}

func (c Conflict) String() string {
	where := c.File
	if c.Line > 0 {
		where = fmt.Sprintf("%s:%d", c.File, c.Line)
	}
	return fmt.Sprintf("%s: %s: %s. %s.", where, c.Name, c.Problem, c.Remedy)
}

// merger edits its own copy of the configuration.
type merger struct {
	*Server
	want   cyrusconf.Server
	host   Host
	member bool // the server already had a mupdate_server
	// serving has the services that the cluster connects to.
	serving []service
	added   []cyrusconf.Entry
	granted map[string][]string // the lists that each login was added to
	result  Result
}

// Merge returns the changes that make the files, as they are on disk now, suit the wanted server.
func (s *Server) Merge(want cyrusconf.Server, host Host) (*Result, error) {
	if err := want.Validate(); err != nil {
		return nil, err
	}
	own, err := Read(s.main.path, s.master.path)
	if err != nil {
		return nil, err
	}
	m := &merger{Server: own, want: want, host: host, member: own.Option("mupdate_server") != "", granted: map[string][]string{}}

	// Services that have no certificate share that of IMAP, so that the cluster needs to trust only one.
	m.want.TLS.Cert = cmp.Or(m.Option("tls_server_cert"), want.TLS.Cert)
	m.want.TLS.Key = cmp.Or(m.Option("tls_server_key"), want.TLS.Key)

	// Entries come first, because their names decide which options apply.
	m.mergeEntries()
	m.checkMembership()
	m.checkReplication()
	m.checkPartition()
	m.checkTLS()
	m.mergeSASL()
	m.mergeOptions()
	m.liftLoginLimits()
	m.stopAutocreate()
	m.noteGrants()
	m.checkDuplicates()
	if len(m.result.Conflicts) > 0 {
		return &Result{Conflicts: m.result.Conflicts}, nil
	}

	for _, f := range append(m.optionFiles(), m.master) {
		m.output(f)
	}
	return &m.result, nil
}

func (m *merger) output(f *file) {
	out := fileplan.File{Path: f.path, Content: []byte(f.render())}
	if f.secret && f.mode&0o007 != 0 {
		out.Mode, out.Group = f.mode&0o600|0o040, cmp.Or(m.host.Group, m.Option("cyrus_group"), "mail")
		m.note("%s holds passwords, so only its owner and the group %s will be able to read it. "+
			"An MTA that runs Cyrus's deliver program as another user should use LMTP instead.", f.path, out.Group)
	}
	if out.Mode != 0 || string(out.Content) != f.text {
		m.result.Files = append(m.result.Files, out)
	}
}

func (m *merger) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(m.result.Notes, note) {
		m.result.Notes = append(m.result.Notes, note)
	}
}

func (m *merger) refuse(c Conflict) {
	if !slices.Contains(m.result.Conflicts, c) {
		m.result.Conflicts = append(m.result.Conflicts, c)
	}
}

func (m *merger) refuseOption(in scope, name, problem, remedy string) {
	o := cmp.Or(m.lookup(in, name), &syntax.Option{Key: name, File: in.conf.path})
	m.refuse(Conflict{o.Key, o.File, o.Line, problem, remedy})
}

func (m *merger) refuseEntry(e *entry, problem, remedy string) {
	m.refuse(Conflict{e.Name, m.master.path, e.Line, problem, remedy})
}

// wanted returns the value that the cluster requires for an option.
func (m *merger) wanted(name string) string {
	for _, o := range m.want.Options() {
		if o.Name == name {
			return o.Value
		}
	}
	return ""
}
