package imap

import (
	"fmt"
	"strings"

	"murder/internal/auth"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// AdminChange is a command with which an administrator has changed a mailbox, or has tried to.
type AdminChange struct {
	By, Peer string
	Subject  string // the mailbox's internal name, if it has one
	Event    string // continues "SUBJECT was"
	Details  []string
	Error    string // empty after OK
	Unknown  bool   // it may have been carried out despite the error
}

// auditedVerb words a command's record. labels name the arguments after the first; later ones are not recorded.
type auditedVerb struct {
	event  string
	labels []string
}

// Commands on messages are left out: a migration tool sends millions. So are the values of annotations, which are users' data.
var auditedVerbs = map[string]auditedVerb{
	"CREATE":         {"created", []string{"on"}},
	"DELETE":         {"deleted", nil},
	"RENAME":         {"renamed", []string{"to", "on"}},
	"XFER":           {"moved", []string{"to", "partition"}},
	"SETACL":         {"given an ACL entry", []string{"for", "rights"}},
	"DELETEACL":      {"stripped of an ACL entry", []string{"for"}},
	"SETQUOTA":       {"given a quota", nil},
	"SETMETADATA":    {"annotated", nil},
	"RECONSTRUCT":    {"reconstructed", nil},
	"SETUSERGROUP":   {"added to a group", []string{"group"}},
	"UNSETUSERGROUP": {"removed from a group", []string{"group"}},
}

// runAudited executes a command, and reports it if it is an administrator's change, also one made in a user's name.
func (s *session) runAudited(c *command) error {
	if !s.admin && !s.byAdmin || s.cfg.Audit == nil {
		return c.verb.run(s, c)
	}
	change, audited := s.describeChange(c)
	err := c.verb.run(s, c)
	if audited {
		change.Error, change.Unknown = changeOutcome(c.relayed, err)
		s.cfg.Audit(change)
	}
	return err
}

func (s *session) describeChange(c *command) (change AdminChange, audited bool) {
	verb, audited := auditedVerbs[c.name]
	if !audited {
		return change, false
	}
	args := c.Parser // a copy, which leaves the arguments for the command
	subject, _ := args.Arg()
	if c.verb.mailbox > 0 {
		subject = s.auditName(subject)
	}
	change = AdminChange{By: string(s.user), Peer: s.peer.String(), Subject: subject, Event: verb.event}

	for i, label := range verb.labels {
		value, err := args.Arg()
		if err != nil {
			break
		}
		if c.name == "RENAME" && i == 0 {
			value = s.auditName(value)
		}
		change.Details = append(change.Details, fmt.Sprintf("%s %.500s", label, value))
	}
	if c.name == "SETQUOTA" {
		change.Details = append(change.Details, fmt.Sprintf("limits%.200s", args.Rest()))
	}
	if s.by != "" {
		change.By, change.Details = s.by, append(change.Details, "as "+string(s.user))
	}
	return change, true
}

func (s *session) auditName(ext string) string {
	if ext == "" {
		return "the server"
	}
	if name, err := s.view.Internal(mbox.Extern(ext)); err == nil {
		return string(name)
	}
	return ext
}

// changeOutcome reads a command's result: the backend's tagged line if that was relayed, or else what the command returned.
func changeOutcome(relayed []byte, err error) (failure string, unknown bool) {
	if relayed != nil {
		status, _, text := imapwire.ParseStatus(relayed)
		if status == imapwire.OK {
			return "", false
		}
		return status.String() + " " + strings.TrimSpace(text), false
	}
	if err == nil {
		return "", false
	}

	switch r := answer(err); {
	case r.status == "OK":
		return "", false
	case r.code == "SERVERBUG": // such as a lost client
		return err.Error(), true
	default: // a referred client repeats the command at the backend
		return r.Error(), r == errOutcome || strings.HasPrefix(r.code, "REFERRAL")
	}
}

// auditOpen reports that the client has got at the messages of a mailbox, unless it is the user's own.
func (s *session) auditOpen(name mbox.Name) {
	if !s.view.Owns(name) {
		s.cfg.Auth.Opened(s.authConn(), auth.Account{Name: string(s.user), Admin: s.admin, By: s.by, ByAdmin: s.byAdmin}, name)
	}
}

// auditNamed is auditOpen where only the backend sees the result, so the rights in the map decide.
func (s *session) auditNamed(ext string) {
	name, err := s.view.Internal(mbox.Extern(ext))
	if e, found := s.active(name); err == nil && found && e.ACL.MayRead(s.user) {
		s.auditOpen(name)
	}
}
