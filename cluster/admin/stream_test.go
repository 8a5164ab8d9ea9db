package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"murder/internal/mbox"
)

// mapNode is a node of which only the map counts.
type mapNode struct {
	Node
	view func() mbox.View
}

func (n mapNode) View() mbox.View { return n.view() }

// names is a map of names.
type names []mbox.Name

func (v names) Index() uint64                         { return 1 }
func (v names) Len() int                              { return len(v) }
func (v names) Get(mbox.Name) (e mbox.Entry, ok bool) { return }
func (v names) Ascend(from mbox.Name, yield func(mbox.Entry) bool) {
	for _, n := range v {
		if mbox.OrderDB.Compare(n, from) >= 0 && !yield(mbox.Entry{Name: n, Location: "b1!p", State: mbox.Active}) {
			return
		}
	}
}

// A list that takes long goes on from a fresh copy, and tells every name once.
func TestListFromFreshCopies(t *testing.T) {
	const count = 3000
	all := make(names, count)
	for i := range all {
		all[i] = mbox.Name(fmt.Sprintf("user.u%05d", i))
	}
	views := 0
	h := handler{lists: make(chan struct{}, 1), node: mapNode{view: func() mbox.View {
		if views++; views == 1 {
			return all
		}
		return all[:count-10] // the last ones have gone meanwhile
	}}}
	w := httptest.NewRecorder()
	h.mailboxStream(w, httptest.NewRequest(http.MethodGet, "/v1/list?prefix=user.", nil))
	var last string
	got := 0
	for dec := json.NewDecoder(w.Body); ; got++ {
		var m Mailbox
		if err := dec.Decode(&m); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if m.Name <= last {
			t.Fatalf("%s after %s", m.Name, last)
		}
		last = m.Name
	}
	if views < 3 || got != count-10 {
		t.Errorf("%d names from %d copies", got, views)
	}
}

// stalledWriter is a client that does not read.
type stalledWriter struct {
	*httptest.ResponseRecorder
	arrived, stall chan struct{}
}

func (w stalledWriter) Write(p []byte) (int, error) {
	w.arrived <- struct{}{}
	<-w.stall
	return w.ResponseRecorder.Write(p)
}

// So many lists hold a copy, and no more.
func TestListsAreBounded(t *testing.T) {
	api := Handler(mapNode{view: func() mbox.View { return names{"user.a"} }})
	arrived, stall := make(chan struct{}), make(chan struct{})
	list := func(w http.ResponseWriter) {
		api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/list", nil))
	}
	var wg sync.WaitGroup
	for range maxLists {
		wg.Go(func() { list(stalledWriter{httptest.NewRecorder(), arrived, stall}) })
		<-arrived
	}
	w := httptest.NewRecorder()
	if list(w); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "16 listings are already in progress") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	close(stall)
	wg.Wait()
	w = httptest.NewRecorder()
	if list(w); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "user.a") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// counted is a map that counts the records that are looked at.
type counted struct {
	names
	looked *int
}

func (v counted) Ascend(from mbox.Name, yield func(mbox.Entry) bool) {
	v.names.Ascend(from, func(e mbox.Entry) bool { *v.looked++; return yield(e) })
}

// located has all its records on b1.
type located struct{ counted }

func (v located) AscendAtFrom(prefix string, from mbox.Name, yield func(mbox.Entry) bool) {
	if strings.HasPrefix("b1!p", prefix) {
		v.names.Ascend(from, yield)
	}
}

func TestListOfABackendSkipsTheOthers(t *testing.T) {
	looked := 0
	api := Handler(mapNode{view: func() mbox.View { return located{counted{names{"a", "b", "c"}, &looked}} }})
	for query, want := range map[string]int{"server=b1": 3, "server=b1&after=a": 2, "server=b1&pattern=*c": 1, "server=b": 0, "server=b2": 0} {
		for _, path := range []string{"/v1/list?", "/v1/mailboxes?"} {
			w := httptest.NewRecorder()
			api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path+query, nil))
			if got := strings.Count(w.Body.String(), `"name"`); got != want || looked > 0 {
				t.Errorf("%s%s: %d names, want %d; looked at %d", path, query, got, want, looked)
			}
		}
	}
}

// Both kinds of lists say the same, and look at little more than what they say.
func TestListLooksAtWhatItSays(t *testing.T) {
	var all names
	for i := range 1000 {
		name := mbox.Name(fmt.Sprintf("user.u%03d", i))
		all = append(all, name, name+".a", name+".b")
	}
	looked := 0
	api := Handler(mapNode{view: func() mbox.View { return counted{all, &looked} }})
	for query, want := range map[string]int{
		"pattern=user.u123*": 3, "pattern=user.u12%25": 10, "pattern=user.u12%25&prefix=user.u125": 1, "prefix=user.u12": 30, "pattern=nosuch*": 0, "pattern=user.u123": 1,
		"pattern=%25": 0, "after=user.u998.b": 3,
	} {
		for _, path := range []string{"/v1/list?", "/v1/mailboxes?"} {
			looked = 0
			w := httptest.NewRecorder()
			api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path+query, nil))
			if got := strings.Count(w.Body.String(), `"name"`); got != want || looked > 2*want+2 {
				t.Errorf("%s%s: %d names, want %d; looked at %d", path, query, got, want, looked)
			}
		}
	}
}
