package merge

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"murder/internal/fileplan"
)

func TestMaxChildOfIMAP(t *testing.T) {
	sized, raise, exact := MaxChild{Value: 4000}, MaxChild{Value: 4000, Raise: true}, MaxChild{Value: 4000, Exact: true}
	for name, c := range map[string]struct {
		before, after string
		joined        bool
		want          MaxChild
	}{
		"the package's value":    {" maxchild=100", " maxchild=4000", false, sized},
		"an operator's value":    {" maxchild=300", " maxchild=300", false, sized},
		"no limit":               {"", "", false, sized},
		"a member":               {" maxchild=100", " maxchild=100", true, sized},
		"auto":                   {" maxchild=1000", " maxchild=4000", true, raise},
		"auto never lowers":      {" maxchild=9000", " maxchild=9000", true, raise},
		"auto keeps no limit":    {" maxchild=-1", " maxchild=-1", true, raise},
		"a number":               {" maxchild=9000", " maxchild=4000", true, exact},
		"a number, and no limit": {" # ours", " maxchild=4000 # ours", true, exact},
	} {
		t.Run(name, func(t *testing.T) {
			const entry = "imap cmd=imapd listen=143"
			s := site{cyrus: services(entry + c.before)}
			if c.joined {
				s.imapd = "mupdate_server: 127.0.0.1:3905\n"
			}
			s.write(t)

			if s.size(t, c.want); !strings.Contains(s.text(t, "cyrus.conf"), entry+c.after+"\n") {
				t.Errorf("want%s in\n%s", c.after, s.text(t, "cyrus.conf"))
			}
			if s.size(t, c.want) > 0 {
				t.Error("a second run changes the files")
			}
		})
	}
}

// size merges with a limit, and returns the number of files that changed.
func (s *site) size(t *testing.T, want MaxChild) int {
	t.Helper()
	server, err := s.read()
	must(t, err)
	r, err := server.Merge(wantedServer(false), Host{Hostname: "be1.example.org", MaxChild: want})
	must(t, err)
	if len(r.Conflicts) > 0 {
		t.Fatal(r.Conflicts)
	}
	for _, f := range r.Files {
		must(t, os.WriteFile(f.Path, f.Content, 0))
		if f.Mode != 0 {
			must(t, os.Chmod(f.Path, f.Mode))
		}
	}
	return len(r.Files)
}

func TestAutocreate(t *testing.T) {
	for before, want := range map[string]string{
		"autocreate_quota: 0":                                 "autocreate_quota changes from 0 to -1",
		"autocreate_quota: 1024":                              "autocreate_quota stays",
		"autocreate_quota: 0\nautocreate_inbox_folders: Sent": "autocreate_quota stays",
		"autocreate_quota: 0\nlmtp_createonpost: yes":         "autocreate_quota stays",
		"autocreate_quota: 0\nimap_autocreate_quota: -1":      "\nautocreate_quota: 0\n",
	} {
		s := site{imapd: before + "\n", cyrus: services("imap cmd=imapd listen=143")}
		s.write(t)
		s.backUp(t)
		if text := s.join(t, false); !strings.Contains(text, want) {
			t.Errorf("want %q in %s", want, text)
		}

		host := Host{Hostname: "be1"}
		server, err := s.read()
		must(t, err)
		m, err := server.Membership(host)
		must(t, err)
		r, err := server.Undo(m, host)
		must(t, err)
		if !slices.ContainsFunc(r.Files, func(f fileplan.File) bool { return strings.Contains(string(f.Content), before) }) {
			t.Errorf("%q is not restored", before)
		}
	}
}

func TestUndoOfASizedService(t *testing.T) {
	host := Host{Hostname: "be1.example.org", MaxChild: MaxChild{Value: 4000}}
	for _, before := range []string{services("imap cmd=imapd listen=143 maxchild=100"), services("imaps cmd=\"imapd -s\" listen=993")} {
		s := site{cyrus: before}
		s.write(t)
		s.backUp(t)
		s.size(t, host.MaxChild)

		server, err := s.read()
		must(t, err)
		want := map[int]int{143: 4000, 110: 200, 4190: 100, 2003: 100}
		if got := server.MaxChildren(); !maps.Equal(got, want) {
			t.Errorf("the limits are %v", got)
		}

		m, err := server.Membership(host)
		must(t, err)
		r, err := server.Undo(m, host)
		must(t, err)
		restored := func(f fileplan.File) bool { return strings.HasPrefix(string(f.Content), before) }
		if !slices.ContainsFunc(r.Files, restored) {
			t.Errorf("cyrus.conf is not restored: %s", r.Files[0].Content)
		}
	}
}
