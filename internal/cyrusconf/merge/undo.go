package merge

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
	"murder/internal/fileplan"
)

// Undo does not copy the backups over the files, because a partition that was added since would vanish with its mail.
// It restores only the lines that look as Merge writes them. That needs no record of the merge, which 0.5.0 lacks.

// Membership is what the files say about the cluster. Half-restored files no longer do, so the caller saves it.
type Membership struct {
	Name     string   `json:"name"`              // also the realm of the accounts
	Accounts []string `json:"accounts"`          // the cluster's
	Unclear  []string `json:"unclear,omitempty"` // logins that stay, because only a backup could show whose they are
	SASLDB   string   `json:"sasldb,omitempty"`  // empty for libsasl's default
	Relayed  bool     `json:"relayed"`           // the sync_ options are the cluster's
}

// undoer edits its own copy of the configuration.
type undoer struct {
	merger
	Membership
	before map[*file]*file // without a backup, the file as it is now
}

func (s *Server) newUndoer(host Host) (*undoer, error) {
	own, err := Read(s.main.path, s.master.path)
	if err != nil {
		return nil, err
	}

	u := &undoer{merger: merger{Server: own, host: host}, before: map[*file]*file{}}
	for _, f := range own.optionFiles() {
		if u.before[f], err = readOriginal(f.path, readOptions); err != nil {
			return nil, err
		}
	}
	u.before[own.master], err = readOriginal(own.master.path, readFile)
	return u, err
}

func readOriginal(path string, read func(string) (*file, error)) (*file, error) {
	backup, err := fileplan.FirstBackup(path)
	if err != nil {
		return nil, err
	}
	f, err := read(backup)
	if errors.Is(err, fs.ErrNotExist) {
		return read(path)
	}
	return f, err
}

// hasOriginals is false if the backups are gone, or if the server was first set up manually or with --print.
func (u *undoer) hasOriginals() bool {
	for _, f := range u.before {
		if slices.ContainsFunc(f.options, func(o *syntax.Option) bool { return o.Key == "mupdate_server" }) {
			return false
		}
	}
	return true
}

// storeFiles omits the files that only a second instance of Cyrus reads.
func (u *undoer) storeFiles() []*file {
	used := map[*file]bool{}
	for _, in := range u.storeScopes() {
		for _, o := range u.options(in.conf) {
			used[u.files[o.File]] = true
		}
	}
	return filter(u.optionFiles(), func(f *file) bool { return used[f] })
}

// Membership takes the frontends' logins to be those that have become both proxies and administrators of LMTP.
func (s *Server) Membership(host Host) (Membership, error) {
	m := Membership{Name: cmp.Or(s.Option("servername"), host.Hostname), SASLDB: s.Option("sasl_sasldb_path")}
	u, err := s.newUndoer(host)
	if err != nil || s.Option("mupdate_server") == "" {
		return m, err
	}

	m.Relayed = s.Option("sync_authname") == s.Option("mupdate_authname")
	m.Accounts = syntax.Words(s.Option("proxy_authname"))
	for _, e := range u.running("lmtpd") {
		proxies, admins := u.lookup(e.scope(), "proxyservers"), u.lookup(e.scope(), "admins")
		for _, login := range wordsOf(proxies) {
			sitesOwn := u.hasOriginals() && (u.wasAdmin(login) || slices.Contains(wordsOf(u.original(proxies)), login))
			switch {
			case sitesOwn, !slices.Contains(wordsOf(admins), login), slices.Contains(slices.Concat(m.Accounts, m.Unclear), login):
			case !u.hasOriginals() && slices.Contains(u.Admins(), login):
				m.Unclear = append(m.Unclear, login)
			default:
				m.Accounts = append(m.Accounts, login)
			}
		}
	}
	slices.Sort(m.Accounts)
	return m, nil
}

// wasAdmin reports whether a login was an administrator of IMAP before the join.
func (u *undoer) wasAdmin(login string) bool {
	listed := func(in scope) bool { return slices.Contains(wordsOf(u.original(u.lookup(in, "admins"))), login) }
	return listed(scope{conf: u.main}) || slices.ContainsFunc(u.running("imapd"), func(e *entry) bool { return listed(e.scope()) })
}

// Undo returns the changes that make the server standalone. It can be repeated after only some files were written.
func (s *Server) Undo(m Membership, host Host) (*Result, error) {
	u, err := s.newUndoer(host)
	if err != nil {
		return nil, err
	}
	u.Membership = m
	if m.Relayed {
		u.want.Replication = &cyrusconf.Replication{}
	}
	if u.Option("tls_server_cert") == "" {
		u.want.TLS.Mode = cyrusconf.TLSNone
	}
	if !u.hasOriginals() {
		u.note("%s has no backup from before the join, so only the cluster's own lines are removed.", u.main.path)
	}
	if len(m.Unclear) > 0 {
		u.note("These logins keep their access to all mail: %s. If one is the cluster's, remove it from every admins and proxyservers "+
			"option, and delete it with saslpasswd2 -d.", strings.Join(m.Unclear, ", "))
	}

	files := u.storeFiles()
	if err := u.undoEntries(); err != nil {
		return nil, err
	}
	u.finish(u.master) // first, so that an interruption leaves no push or replication without its options
	for _, f := range files {
		u.undoOptions(f)
		u.finish(f)
	}
	return &u.result, nil
}

// addedHeading matches a heading, with the sections below it that are empty again.
var addedHeading = regexp.MustCompile(`(?m)(^\r?\n)?^` + heading + `\r?\n([A-Z]+ \{\r?\n\}\r?\n)*`)

func (u *undoer) finish(f *file) {
	if f.render() == f.text {
		return
	}

	old := u.before[f]
	text := addedHeading.ReplaceAllStringFunc(f.render(), func(string) string {
		if strings.HasSuffix(strings.TrimSpace(old.text), `\`) { // the empty line ends that comment
			return f.withLineEndings("\n")
		}
		return ""
	})
	if text == old.text+f.withLineEndings("\n") {
		text = old.text
	}

	out := fileplan.File{Path: f.path, Content: []byte(text)}
	newSecret := slices.ContainsFunc(f.lines, func(line string) bool { return fileplan.HasSecret(line) && !strings.Contains(old.text, line) })
	switch wasRestricted := old.mode&0o007 != 0 && f.mode&0o007 == 0; {
	case wasRestricted && newSecret:
		u.note("%s keeps its mode, because it may have gained a password since the join.", f.path)
	case wasRestricted:
		out.Mode, out.Group = old.mode, groupOf(old.path)
	}
	u.result.Files = append(u.result.Files, out)
}

// groupOf returns "" if the group has no name, which leaves a file's group as it is.
func groupOf(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	group, err := user.LookupGroupId(strconv.Itoa(int(info.Sys().(*syscall.Stat_t).Gid)))
	if err != nil {
		return ""
	}
	return group.Name
}
