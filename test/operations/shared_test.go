//go:build cyrus || sim

package operations

import (
	"strings"

	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// The person sharedRoot has a tree of shared mailboxes in place of an inbox, and is the only one with rights on it.

// rootOf returns the administrator's name for the top of a person's mailboxes.
func (s *site) rootOf(name string) string { return s.externalName(s.internalName(name)) }

func (s *site) internalName(name string) string {
	root := s.account(name).Root()
	if name == sharedRoot {
		return strings.Replace(root, "user.", "", 1)
	}
	return root
}

// unitOf returns the mailbox with which a message moves: its owner's inbox, or its own shared mailbox.
func (s *site) unitOf(records map[string]record, m *message) string {
	root := s.internalName(m.owner.name)
	if m.owner.name == sharedRoot {
		for _, name := range []string{root + "." + m.folder + "2", root + "." + m.folder} { // see names
			if records[name] != (record{}) {
				return name
			}
		}
	}
	return root
}

// folderOf returns the name under which a person opens one of their folders, ready for a command.
func (s *site) folderOf(p *person, folder string) string {
	if p.name != sharedRoot {
		return s.account(p.name).Folder(folder)
	}

	path := sharedRoot
	if folder != "INBOX" {
		path += "." + folder
	}
	if s.config.is("separator", "slash") {
		path = "Shared Folders/" + strings.ReplaceAll(path, ".", "/")
	}
	return imapline.Quote(path)
}

func (s *site) account(name string) mailuser.User {
	return mailuser.User{Name: s.address(name), Unix: s.config.is("separator", "slash"), Virtual: s.config.is("domains", "yes")}
}

// recipient relies on an empty postuser (Cyrus: lmtpengine.c, process_recipient).
func (s *site) recipient(p *person) string {
	if p.name == sharedRoot {
		return "+" + s.address(p.name)
	}
	return s.address(p.name)
}

// moveTarget returns the subcommand of murderctl move for a person, and its argument.
func (s *site) moveTarget(p *person) (kind, name string) {
	if p.name == sharedRoot {
		return "mailbox", s.internalName(p.name)
	}
	return "user", s.address(p.name)
}

// restrictShared lets everyone post, and only the owner read.
func (s *site) restrictShared(c session) bool {
	root := s.rootOf(sharedRoot)
	return c.change("SETACL "+root+" anyone p") && c.change("SETACL "+root+" "+s.address(sharedRoot)+" lrswipkxtecda")
}
