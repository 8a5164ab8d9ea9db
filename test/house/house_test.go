// Package house holds the import rules that keep the rooms of this project apart.
package house

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// A rule says what the packages under room may not import.
var rules = []struct {
	room   string
	except []string // packages under room that the rule does not bind
	forbid []string // import path prefixes
	allow  []string // exceptions to forbid
	why    string
}{
	{room: "murder/internal/mbox", forbid: []string{"murder/", "github.com/", "golang.org/", "go."},
		why: "the vocabulary imports only the standard library"},
	{room: "murder/fsm", forbid: []string{"murder/"}, allow: []string{"murder/internal/mbox"},
		why: "the state machine knows the vocabulary and nothing else of ours"},
	{room: "murder/fsm", forbid: []string{"net", "os", "time", "math/rand", "crypto/rand", "log", "context"},
		why: "the state machine is pure: no clock, no randomness, no input or output"},
	{room: "murder/mupdate", forbid: []string{"murder/cluster", "murder/fsm", "murder/proxy", "murder/lmtp"},
		why: "protocols ask for an interface; cmd/murderd hands them what fits"},
	{room: "murder/lmtp", forbid: []string{"murder/cluster", "murder/fsm", "murder/proxy", "murder/mupdate"},
		why: "protocols ask for an interface; cmd/murderd hands them what fits"},
	{room: "murder/proxy", forbid: []string{"murder/cluster", "murder/fsm", "murder/mupdate", "murder/lmtp"},
		why: "protocols ask for an interface; cmd/murderd hands them what fits"},
	{room: "murder/internal", forbid: []string{"murder/"}, allow: []string{"murder/internal/"}, except: []string{"murder/internal/demo"},
		why: "leaf packages have no way back up"},
	{room: "murder/internal/sleep", forbid: []string{"murder/", "github.com/", "net", "os"},
		why: "a package that is allowed to sleep gains nothing else by it"},
	{room: "murder/internal/imapwire", forbid: []string{"murder/", "github.com/"}, allow: []string{"murder/internal/socket"},
		why: "the wire format knows neither backends nor mailboxes"},
	{room: "murder/internal/imapclient", forbid: []string{"murder/"}, allow: []string{"murder/internal/imapwire", "murder/internal/backend", "murder/internal/mbox"},
		why: "the IMAP client knows no session and no map, so that a coordinator can use it"},
	{room: "murder/internal/cyrusadmin", forbid: []string{"murder/", "net", "os"}, allow: []string{"murder/internal/backend", "murder/internal/imapclient", "murder/internal/imapwire", "murder/internal/mbox", "murder/internal/sievescan"},
		why: "administrative calls know a backend, and neither the map nor a session"},
	{room: "murder/internal/cyrussync", forbid: []string{"murder/", "net"}, allow: []string{"murder/internal/bulk", "murder/internal/cyrusadmin", "murder/internal/imapclient", "murder/internal/mbox", "murder/internal/spool"},
		why: "the copier knows two backends, and neither the map nor the cluster"},
	{room: "murder/internal/placement", forbid: []string{"murder/", "github.com/", "net", "os"}, allow: []string{"murder/internal/mbox"},
		why: "placement ranks the candidates that it is given, for frontends and coordinators alike"},
	{room: "murder/internal/feeder/queue", forbid: []string{"murder/", "context", "sync", "net", "os", "log"},
		allow: []string{"murder/internal/imapwire", "murder/internal/mbox"},
		why:   "the assignment of work has no I/O, so that every order of its events can be tested"},
	{room: "murder/internal/locate", forbid: []string{"murder/", "github.com/", "net", "os"}, allow: []string{"murder/internal/mbox", "murder/internal/sleep"},
		why: "a lookup reads the map; replies and metrics belong to the protocols"},
	{room: "murder/cluster/peer/outcome", forbid: []string{"murder/", "net", "github.com/"},
		why: "what is known about a request depends on nothing"},
	{room: "murder/cluster/peer/identity", forbid: []string{"murder/", "github.com/"},
		why: "who a node is does not depend on what nodes do"},
	{room: "murder/cluster/peer/gossip", forbid: []string{"murder/"}, allow: []string{"murder/cluster/peer/identity"},
		why: "gossip finds members; what the map says of them it asks by an interface of its own"},
	{room: "murder/cluster/peer/transport", forbid: []string{"murder/"},
		allow: []string{"murder/cluster/peer/identity", "murder/cluster/peer/outcome", "murder/internal/listen", "murder/internal/network", "murder/internal/openfiles"},
		why:   "the port carries requests and does not know what they mean"},
	{room: "murder/cluster/consensus/storage", forbid: []string{"murder/"}, allow: []string{"murder/cluster/peer/outcome", "murder/cluster/admin", "murder/fsm"},
		why: "the disk knows no other node"},
	{room: "murder/cluster/consensus/replica", forbid: []string{"murder/", "net", "os"}, allow: []string{"murder/cluster/peer/outcome", "murder/fsm", "murder/internal/mbox"},
		why: "a copy of the map knows no other node and no file"},
	{room: "murder/cluster/consensus/commit", forbid: []string{"murder/", "net", "os"}, allow: []string{"murder/cluster/peer/outcome", "murder/fsm", "murder/internal/mbox"},
		why: "what brings writes into the log is handed functions"},
	{room: "murder/cluster/operator", forbid: []string{"murder/", "github.com/", "net", "os"},
		allow: []string{"murder/cluster/peer/outcome", "murder/cluster/consensus/commit", "murder/cluster/consensus/replica", "murder/cluster/admin", "murder/fsm", "murder/internal/mbox", "murder/internal/brake", "murder/cluster/service/timeline", "murder/cluster/consensus/lineage", "net/netip", "net/http"},
		why:   "an operator's questions go to the map, whoever leads"},
	{room: "murder/cluster/consensus/lineage", forbid: []string{"murder/", "net", "os"},
		allow: []string{"murder/fsm", "murder/internal/mbox"},
		why:   "the history is read without I/O"},
	{room: "murder/cluster/consensus/lead", forbid: []string{"murder/", "net", "os"},
		allow: []string{"murder/cluster/peer/outcome", "murder/cluster/peer/transport", "murder/cluster/consensus/replica", "murder/cluster/consensus/commit", "murder/fsm", "murder/internal/mbox"},
		why:   "a term knows neither the node nor who takes part"},
	{room: "murder/cluster/consensus/compare", forbid: []string{"murder/", "net", "os"},
		allow: []string{"murder/cluster/peer/outcome", "murder/cluster/peer/transport", "murder/cluster/consensus/replica", "murder/cluster/admin", "murder/fsm"},
		why:   "copies are compared by digests, whoever leads"},
	{room: "murder/cluster/operator/status", forbid: []string{"murder/cluster/operator", "murder/cluster/consensus/commit", "murder/mupdate", "murder/proxy", "murder/lmtp", "net", "os"},
		why: "a status is made of what members say"},
	{room: "murder/cluster/members/membership", forbid: []string{"murder/cluster/operator", "murder/mupdate", "murder/proxy", "murder/lmtp"},
		why: "members are decided on without the node"},
	{room: "murder/cluster/migration", forbid: []string{"murder/", "github.com/", "net", "os"},
		allow: []string{"murder/cluster/peer/outcome", "murder/cluster/consensus/commit", "murder/cluster/consensus/replica", "murder/cluster/admin", "murder/fsm", "murder/internal/mbox",
			"murder/cluster/backends", "murder/cluster/service", "murder/cluster/consensus/lead", "murder/cluster/peer/identity", "net/netip", "github.com/prometheus/client_golang/prometheus"},
		why: "a migration is decided beside the map; how the old master is reached it asks by an interface of its own"},
	{room: "murder/cluster/service", forbid: []string{"murder/"},
		allow: []string{"murder/cluster/admin", "murder/cluster/peer/identity", "murder/cluster/consensus/lead", "murder/cluster/peer/outcome", "murder/cluster/peer/transport", "murder/fsm", "murder/internal/mbox", "murder/internal/network", "murder/internal/sleep"},
		why:   "the service API knows no service"},
	{room: "murder/cluster/service/jobs", forbid: []string{"murder/", "net", "os"},
		allow: []string{"murder/cluster/admin", "murder/cluster/consensus/commit", "murder/cluster/peer/identity", "murder/cluster/consensus/lead", "murder/cluster/peer/outcome", "murder/cluster/service", "murder/fsm", "murder/internal/sleep"},
		why:   "the job runner does not know what its jobs do"},
	{room: "murder/cluster/pairs/failover/decide", forbid: []string{"murder/cluster/service", "murder/cluster/pairs/", "context", "sync", "net", "os", "log"},
		allow: []string{"murder/cluster/pairs/pairjob"},
		why:   "a decision is a function of facts that its caller has collected"},
	{room: "murder/cluster/pairs/pairjob", forbid: []string{"murder/cluster/pairs/"},
		why: "decide reads the jobs, and must not depend on what measures a pair"},
	{room: "murder/cluster/console", forbid: []string{"murder/"}, allow: []string{"murder/cluster/admin", "murder/cluster/moves/move", "murder/cluster/pairs/failover", "murder/cluster/pairs/pairstatus", "murder/cluster/pairs/supervisor",
		"murder/cluster/backup/mailrestore", "murder/cluster/mailboxes/provision", "murder/cluster/mailboxes/undelete", "murder/internal/auth", "murder/internal/listen", "murder/internal/mbox"},
		why: "the console shows only what the admin API returns"},
	{room: "murder", forbid: []string{"github.com/getkin/"}, except: []string{"murder/test"},
		why: "the OpenAPI validator is for tests, and stays out of the programs"},
	{room: "murder", forbid: []string{"github.com/hashicorp/"}, except: []string{"murder/cluster", "murder/fsm", "murder/test"},
		why: "only cluster, and one thin file of fsm, know hashicorp"},
}

type pkg struct {
	ImportPath string
	Imports    []string
}

func TestImports(t *testing.T) {
	for _, p := range list(t) {
		for _, r := range rules {
			if !covers(r.room, p.ImportPath) || anyUnder(p.ImportPath, r.except) {
				continue
			}
			for _, imp := range p.Imports {
				named := func(name string) bool { return covers(name, imp) }
				if slices.ContainsFunc(r.forbid, named) && !slices.ContainsFunc(r.allow, named) && !named(r.room) {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, r.why)
				}
			}
		}
		if !under(p.ImportPath, "murder/test") {
			for _, imp := range p.Imports {
				if under(imp, "murder/test") {
					t.Errorf("%s imports %s: nothing imports test", p.ImportPath, imp)
				}
			}
		}
	}
}

// The proxies are rooms of their own, one for each protocol.
func TestProxiesAreApart(t *testing.T) {
	for _, p := range list(t) {
		rest, ok := strings.CutPrefix(p.ImportPath, "murder/proxy/")
		if !ok {
			continue
		}
		own, _, _ := strings.Cut(rest, "/")
		for _, imp := range p.Imports {
			other, ok := strings.CutPrefix(imp, "murder/proxy/")
			other, _, _ = strings.Cut(other, "/")
			if ok && other != own && other != "login" {
				t.Errorf("%s imports %s: proxies share only proxy/login", p.ImportPath, imp)
			}
		}
	}
}

func list(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports", "murder/...")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var pkgs []pkg
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	if len(pkgs) < 3 {
		t.Fatalf("go list found only %d packages", len(pkgs))
	}
	return pkgs
}

// under reports whether path is prefix or lies below it; a prefix ending in "/" or "." is matched as text.
func under(path, prefix string) bool {
	if strings.HasSuffix(prefix, "/") || strings.HasSuffix(prefix, ".") {
		return strings.HasPrefix(path, prefix)
	}
	return path == prefix || strings.HasPrefix(path, prefix+"/")
}

func anyUnder(path string, prefixes []string) bool {
	for _, p := range prefixes {
		if under(path, p) {
			return true
		}
	}
	return false
}
