package sieve

import (
	"bufio"
	"bytes"
	"context"
	"slices"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
	"murder/internal/sievescan"
)

// A replica that lacks an extension refuses a script that requires it, and then all later changes of its user. The pair would lose
// its protection, so such a script is not stored.
//
// Cyrus: the replica compiles each script (3.6.1: imap/mailbox.c, mailbox_update_sieve).

// maxChecked limits a script that is read before it is sent on. Cyrus's default sieve_maxscriptsize is 32 KiB.
const maxChecked = 4 << 20

// lacking returns the extensions of a backend that another server is known not to have.
func (t *capTable) lacking(backend, other mbox.Server) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	theirs, known := t.known[other]
	if !known {
		return nil
	}

	has := strings.Fields(theirs["SIEVE"])
	return slices.DeleteFunc(strings.Fields(t.known[backend]["SIEVE"]), func(name string) bool { return slices.Contains(has, name) })
}

// lackingOnReplica returns the extensions that a backend has, and its synchronous replica does not.
// It asks the replica each time: scripts change rarely, and the periodic probe may not have seen a new server.
func (s *Server) lackingOnReplica(ctx context.Context, backend mbox.Server) []string {
	if s.replica == nil || !s.Config().Uploads.Synchronous(backend) {
		return nil
	}
	replica := s.replica(backend)
	if replica == "" {
		return nil
	}

	s.queryCaps(ctx, replica, firstWait)
	return s.caps.lacking(backend, replica)
}

// heldCommand is a whole command that has not been sent to the backend yet.
type heldCommand struct{ data []byte }

func (c *heldCommand) Write(p []byte) (int, error) {
	if len(c.data)+len(p) > maxChecked {
		return 0, imapwire.ErrLineTooLong
	}
	c.data = append(c.data, p...)
	return len(p), nil
}

// requiresAny reports whether the command stores a script that requires one of some extensions.
func (c *heldCommand) requiresAny(extensions []string) bool {
	words, err := readWordsUpTo(bufio.NewReader(bytes.NewReader(c.data)), len(c.data))
	if err != nil || len(words) != 3 || !strings.EqualFold(words[0].text, "PUTSCRIPT") {
		return false // the backend refuses what is malformed
	}
	return slices.ContainsFunc(sievescan.Required(words[2].text), func(name string) bool { return slices.Contains(extensions, name) })
}
