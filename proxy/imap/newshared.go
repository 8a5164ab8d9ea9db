package imap

import (
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

var errStillPublic = no("UNAVAILABLE", "The mailbox may have been created, and every user may be able to read it: check its ACL")

// closeNewShared removes Cyrus's default rights from the shared mailboxes that a command has created for a name.
func (s *session) closeNewShared(before mbox.View, server mbox.Server, name mbox.Name) error {
	candidates := mayGetDefaultACL(before, name)
	if !s.admin || len(candidates) == 0 {
		return nil
	}
	if s.barrier() != nil {
		return errStillPublic
	}

	for _, name := range candidates {
		e, _ := s.cfg.Directory.View().Get(name)
		ext, named := s.view.External(name)
		if !named || e.ACL != mbox.CyrusDefaultACL || !s.srv.same(e.Location.Server(), server) {
			continue
		}

		x := &exchange{stall: s.cfg.Limits.BackendReply, changes: []mbox.Stored{changeOf(name)}}
		err := s.ask(server, true, x, func(tag string) []byte {
			return append(appendName([]byte(tag+" DELETEACL"), string(ext)), " anyone\r\n"...)
		})
		if err != nil {
			return errStillPublic
		}
		if status, _, _ := imapwire.ParseStatus(x.tagged); status != imapwire.OK {
			return errStillPublic
		}
	}
	return nil
}

// mayGetDefaultACL returns a new shared mailbox and its parents, or nothing if it inherits the ACL of an existing one.
//
// Cyrus: cmd_create (imapd.c) creates the missing parents, but without their domain.
func mayGetDefaultACL(before mbox.View, name mbox.Name) (names []mbox.Name) {
	if _, personal := name.User(); personal {
		return nil
	}
	for level, more := name, true; more; level, more = level.Parent() {
		if e, exists := before.Get(level); exists && listable(e) {
			return nil
		}
		names = append(names, level)
		domain, local := level.Split()
		if _, exists := before.Get(local); domain != "" && level != name && !exists {
			names = append(names, local)
		}
	}
	return names
}
