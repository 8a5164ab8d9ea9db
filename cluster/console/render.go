package console

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"html/template"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"murder/cluster/admin"
)

// frame is what every page has around its content. A page starts with its answer.
type frame struct {
	Title, Section   string
	Headline, Detail string
	Notes            []string // what the page lacks, and why
	Query            string   // in the search box

	Site, Node, Version, Viewer string
	MayAct, MayHelp             bool
	BackendAdmin                bool
	Now                         time.Time
	Here, Toggle                string // this page, and the same with automatic refresh switched
	Refreshing                  bool
}

func (c *Console) site() string {
	if len(c.cfg.Hostnames) > 0 {
		return c.cfg.Hostnames[0]
	}
	return "murder"
}

// frame also sends the header that makes the browser reload the page, if the viewer has asked for that.
func (c *Console) frame(w http.ResponseWriter, r *http.Request, section string) frame {
	caller := admin.CallerOf(r.Context())
	f := frame{Title: section, Section: section, Site: c.site(), Node: c.cfg.Node, Version: c.cfg.Version,
		Viewer: caller.Name, MayAct: caller.Access == admin.AccessAdmin, MayHelp: caller.Access >= admin.AccessHelpDesk,
		BackendAdmin: c.cfg.BackendAdmin(), Now: c.cfg.Now()}
	if r.Method != http.MethodGet || section == "" {
		return f
	}
	f.Here, f.Toggle = with(r, "", ""), with(r, "every", "10")
	if every, err := strconv.Atoi(r.URL.Query().Get("every")); err == nil && every > 0 {
		w.Header().Set("Refresh", strconv.Itoa(max(every, 2)))
		f.Refreshing, f.Toggle = true, with(r, "every", "")
	}
	return f
}

// with returns the address of the current page with one parameter changed.
func with(r *http.Request, key, value string) string {
	query := r.URL.Query()
	if query.Set(key, value); value == "" {
		query.Del(key)
	}
	return (&url.URL{Path: r.URL.Path, RawQuery: query.Encode()}).String()
}

// failed notes a part of the page that the admin API did not return.
func (f *frame) failed(what string, err error) {
	if err != nil {
		f.Notes = append(f.Notes, fmt.Sprintf("%s could not be read: %v", what, err))
	}
}

// partial notes the nodes whose data is absent.
func (f *frame) partial(only string, missing map[string]string) {
	if only != "" {
		f.Notes = append(f.Notes, "This shows "+only+" only: it cannot query the other nodes through a leader.")
	}
	if len(missing) > 0 {
		f.Notes = append(f.Notes, few(slices.Sorted(maps.Keys(missing)))+" did not respond, so this page may be incomplete.")
	}
}

// message shows a page that has only a sentence.
func (c *Console) message(w http.ResponseWriter, r *http.Request, code int, headline, detail string) {
	f := c.frame(w, r, "")
	f.Title, f.Headline, f.Detail = http.StatusText(code), headline, detail
	c.render(w, code, "message", f)
}

// refused shows an error of the admin API in its own words.
func (c *Console) refused(w http.ResponseWriter, r *http.Request, headline string, err error) {
	c.message(w, r, statusOf(err), headline, err.Error())
}

func statusOf(err error) int {
	if e := (*admin.Error)(nil); errors.As(err, &e) {
		return e.Code
	}
	return http.StatusBadGateway
}

// pages are parsed on first use: most nodes never show one.
type pages struct {
	once      sync.Once
	templates *template.Template
}

func (c *Console) render(w http.ResponseWriter, code int, name string, page any) {
	c.pages.once.Do(func() {
		c.pages.templates = template.Must(template.New("").Funcs(c.funcs()).ParseFS(files, "templates/*.html"))
	})
	var b bytes.Buffer
	if err := c.pages.templates.ExecuteTemplate(&b, name+".html", page); err != nil {
		c.cfg.Log.Error("console page not rendered", "page", name, "err", err)
		http.Error(w, "this page could not be rendered: see the log of murderd", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write(visible(b.Bytes())) // the browser has gone
}

// visible writes control characters and direction marks as \u202e, and invalid UTF-8 as \xff. html/template lets them
// pass, and with them one name can look like another. Links are not affected: they are percent-encoded.
func visible(page []byte) []byte {
	out := make([]byte, 0, len(page))
	for len(page) > 0 {
		r, size := utf8.DecodeRune(page)
		switch {
		case r >= ' ' && r <= '~', r == '\n', r == '\u200c', r == '\u200d': // Persian and Indic scripts need the joiners
			out = append(out, page[:size]...)
		case r == utf8.RuneError && size == 1:
			out = fmt.Appendf(out, `\x%02x`, page[0])
		case unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp):
			out = fmt.Appendf(out, `\u%04x`, r)
		default:
			out = append(out, page[:size]...)
		}
		page = page[size:]
	}
	return out
}

func (c *Console) funcs() template.FuncMap {
	return template.FuncMap{
		"num": num, "size": admin.Size, "few": few, "when": c.when, "display": c.display, "acl": c.sharing, "replica": replica, "state": stateOf,
		"duration": duration, "brief": admin.BriefError, "halves": func(text string) []string { return strings.SplitN(text, ": ", 2) },
		"words":   func(command string) []string { return strings.Split(command, " ") },
		"age":     func(t time.Time) string { return admin.Age(c.cfg.Now().Sub(t)) },
		"day":     func(t time.Time) string { return t.Local().Format("2 Jan 2006") },
		"clock":   func(t time.Time) string { return t.Local().Format(time.TimeOnly) },
		"zone":    func(t time.Time) string { return t.Local().Format("MST") },
		"iso":     func(t time.Time) string { return t.Local().Format(time.RFC3339) },
		"bytes":   func(n int64) string { return admin.Size(uint64(max(n, 0))) },
		"strings": func(list ...string) []string { return list },
		"choice": func(name, label, chosen string, options []string) choice {
			return choice{Name: name, Label: label, Chosen: chosen, Options: options}
		},
	}
}

// choice is a drop-down list of a filter.
type choice struct {
	Name, Label, Chosen string
	Options             []string
}

// when writes a time in the node's zone, with as much of the date as differs from today's.
func (c *Console) when(t time.Time) string {
	t, now := t.Local(), c.cfg.Now().Local()
	switch {
	case t.IsZero():
		return ""
	case t.Year() != now.Year():
		return t.Format("2 Jan 2006 15:04")
	case t.YearDay() != now.YearDay():
		return t.Format("2 Jan 15:04")
	}
	return t.Format(time.TimeOnly)
}

var num, few = admin.Number, admin.Few[string]

// count writes a number with its noun.
func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return num(n) + " " + many
}

// duration rounds to the largest unit that leaves at least 2.
func duration(d time.Duration) string {
	for _, u := range []struct {
		length time.Duration
		name   string
	}{{24 * time.Hour, "days"}, {time.Hour, "hours"}, {time.Minute, "minutes"}} {
		if d >= 2*u.length {
			return fmt.Sprintf("%d %s", int64(d/u.length), u.name)
		}
	}
	return count(int(max(d, 0).Seconds()), "second", "seconds")
}

// sentence ends a text with a full stop. It does not capitalize: many texts begin with a name.
func sentence(text string) string {
	return cmp.Or(strings.TrimSuffix(text, "."), "unknown") + "."
}
