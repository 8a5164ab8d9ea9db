package merge

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"murder/internal/cyrusconf"
	"murder/internal/cyrusconf/syntax"
)

func (u *undoer) undoEntries() error {
	before := u.before[u.master]
	sections, err := syntax.Sections(before.text)
	if err != nil {
		return fmt.Errorf("%s: %w", before.path, err)
	}
	var originals []*entry
	for _, s := range filter(sections, func(s *syntax.Section) bool { return !s.Ignored }) {
		for _, parsed := range s.Entries {
			originals = append(originals, &entry{parsed, cyrusconf.Section(s.Name), u.main})
		}
	}

	var undone []*entry
	for _, e := range filter(u.entries, u.sameStore) {
		i := slices.IndexFunc(originals, func(old *entry) bool { return old.Name == e.Name && old.section == e.section })
		switch {
		case u.needsCluster(e), i < 0 && u.addedByMerge(e):
			u.master.lines[e.Line-1] = ""
			u.entries = slices.DeleteFunc(u.entries, func(other *entry) bool { return other == e })
			undone = append(undone, e)
			if e.address().public() && e.Program != "sync_server" {
				u.note("Service %s, which the join added, will no longer listen on port %d.", e.Name, e.address().port)
			}
		case i >= 0 && u.restoreParams(e, originals[i]):
			undone = append(undone, e)
		}
	}

	for _, old := range originals {
		u.enableReplaced(old, undone)
	}
	return nil
}

func (u *undoer) needsCluster(e *entry) bool {
	pushes := e.Program == filepath.Base(cyrusconf.PushPath) || e.Program == "ctl_mboxlist" && e.has("m")
	replicates := e.Program == "sync_server" || e.Program == "sync_client" && !hasOwnReplica(e)
	return pushes || u.Relayed && replicates
}

// addedByMerge recognizes an entry by its name, program and parameters. Ports and directories differ between sites.
func (u *undoer) addedByMerge(e *entry) bool {
	return slices.ContainsFunc(u.wantedFor(e), func(w cyrusconf.Entry) bool {
		number, sameName := strings.CutPrefix(e.Name, w.Name)
		sameLimit := len(w.Params) == 0 || slices.Contains(w.Params, "maxchild="+e.Params["maxchild"]) ||
			w.Name == "imap" && e.Params["maxchild"] != "" // it depends on the host
		return sameName && strings.Trim(number, "0123456789") == "" && sameLimit && e.Params["prefork"] == ""
	})
}

func (u *undoer) wantedFor(e *entry) []cyrusconf.Entry {
	return filter(u.want.Entries(), func(w cyrusconf.Entry) bool {
		return !w.Stock && w.Section == e.section && filepath.Base(w.Command) == e.Program
	})
}

// restoreParams undoes raiseMaxChild and widen, and reports whether it did the latter.
func (u *undoer) restoreParams(e, old *entry) (narrowed bool) {
	for _, w := range u.wantedFor(e) {
		sized := w.Name == "imap" && e.Params["maxchild"] == strconv.Itoa(u.host.MaxChild.Value)
		if limit := old.Params["maxchild"]; limit != "" && (sized || slices.Contains(w.Params, "maxchild="+e.Params["maxchild"])) {
			u.setParam(e, "maxchild", limit)
		}
		narrowed = !old.address().public() && e.Params["listen"] == strconv.Itoa(old.address().port)
	}
	if !narrowed {
		return false
	}

	u.setParam(e, "listen", old.Params["listen"])
	if proto := old.Params["proto"]; proto != "" {
		u.setParam(e, "proto", proto)
	}
	u.note("Service %s will listen only on %q again.", e.Name, old.Params["listen"])
	return true
}

// enableReplaced uncomments an entry that Merge has disabled in favor of one that is now undone.
func (u *undoer) enableReplaced(old *entry, undone []*entry) {
	replaced := slices.ContainsFunc(undone, func(e *entry) bool { return e.Program == old.Program && e.address().port == old.address().port })
	nameTaken := slices.ContainsFunc(u.entries, func(e *entry) bool { return strings.EqualFold(e.Name, old.Name) })
	line := u.before[u.master].lines[old.Line-1]

	if i := slices.Index(u.master.lines, "#"+line); i >= 0 && replaced && !nameTaken && !u.needsCluster(old) && u.installed(old.Executable) {
		u.master.lines[i] = line
	}
}

// IMAPListener returns a TCP address at which Cyrus greets. The port is 0 if it has none, and the host may be empty.
func (s *Server) IMAPListener() (host string, port int, implicitTLS bool) {
	for _, e := range s.running("imapd") {
		if at := e.address(); at.port != 0 && !e.has("H") {
			return at.host, at.port, e.has("s")
		}
	}
	return "", 0, false
}
