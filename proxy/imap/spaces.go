package imap

import (
	"strings"
	"sync"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// errNamespace is an operator's matter: names would reach the wrong mailboxes.
var errNamespace = no("SERVERBUG", "The server of this mailbox uses different namespace settings; contact the administrator")

// namespaces remembers which backends agree with us about names.
type namespaces struct {
	mu     sync.Mutex
	agreed map[spaceKey]time.Time
}

type spaceKey struct {
	server mbox.Server
	admin  bool
}

// spaceEvery is how long agreement is believed.
const spaceEvery = 10 * time.Minute

func (n *namespaces) known(key spaceKey) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.agreed[key]) < spaceEvery
}

func (n *namespaces) agree(key spaceKey) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.agreed == nil {
		n.agreed = make(map[spaceKey]time.Time)
	}
	n.agreed[key] = time.Now()
}

// checkNamespace refuses a backend whose NAMESPACE (RFC 2342) differs from what we tell clients: names
// travel to it as the client wrote them. A server that hides the names of others, or does not say,
// is believed.
func (s *session) checkNamespace(so *backendConn) error {
	key := spaceKey{so.Server, s.admin}
	if !so.Caps.Has("NAMESPACE") || s.srv.spaces.known(key) {
		return nil
	}
	untagged, err := so.Run("NAMESPACE")
	if err != nil {
		return err
	}
	ours := imapclient.ParseNamespace([]byte(s.namespaces()))
	for _, line := range untagged {
		theirs := imapclient.ParseNamespace([]byte(line))
		for i := range min(len(theirs), len(ours)) {
			if theirs[i] != "" && ours[i] != "" && theirs[i] != ours[i] {
				s.log().Error("backend and frontend disagree on the namespace", "backend", so.Server, "ours", s.namespaces(), "theirs", line,
					"hint", "make [namespace] match the backend's imapd.conf")
				return errNamespace
			}
		}
	}
	s.srv.spaces.agree(key)
	return nil
}

// namespaces returns the NAMESPACE answer for the user.
func (s *session) namespaces() string {
	sep := string(s.view.Separator())
	entry := func(prefix string) string {
		if prefix != "" {
			prefix += sep
		}
		return "((" + imapwire.Quote(prefix) + " " + imapwire.Quote(sep) + "))"
	}
	personal := "NIL"
	if prefix, ok := s.view.Personal(); ok {
		personal = entry(strings.TrimSuffix(prefix, sep))
	}
	other, shared := s.view.Prefixes()
	other, shared = entry(other), entry(shared)
	noOther, noShared := s.view.Hides()
	if noOther {
		other = "NIL"
	}
	if noShared {
		shared = "NIL"
	}
	return "* NAMESPACE " + personal + " " + other + " " + shared
}

func (s *session) namespace(c *command) error {
	if err := s.say(s.namespaces() + "\r\n"); err != nil {
		return err
	}
	return ok("Completed")
}
