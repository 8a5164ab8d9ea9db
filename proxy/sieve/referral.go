package sieve

import (
	"errors"
	"strings"

	"murder/internal/auth"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// referral returns the name under which clients reach the backend of a mailbox, "" if they stay here.
func (s *session) referral(inbox mbox.Name) (public string, err error) {
	if s.srv.referrals == nil || !s.srv.referrals(s.Listener) {
		return "", nil
	}
	server, err := s.Locate(inbox)
	if err != nil {
		return "", err
	}
	if s.Config().Uploads.Synchronous(server) { // only a frontend waits for the replica
		return "", nil
	}
	return s.Config().Backends.Settings(server).Public, nil
}

// refer accepts the login and answers the next command with where to go, whatever it is.
//
// Cyrus: clients know a referral in this place.
func (s *session) refer(account auth.Account, public string) error {
	err := s.Enter(account)
	if err != nil {
		return s.failed(err)
	}
	if err = s.Say("OK\r\n"); err != nil {
		return err
	}
	line := ""
	for err == nil && line == "" { // Cyrus: empty lines go unanswered
		var text []byte
		if err = s.Await(); err == nil {
			text, err = imapwire.ReadLine(&s.Reader, nil, maxLine)
			line = strings.TrimSpace(string(text))
		}
	}
	switch {
	case err != nil && !errors.Is(err, imapwire.ErrLineTooLong):
		return err
	case strings.EqualFold(line, "LOGOUT"):
		return errors.Join(errLeave, s.Say("OK \"Logout completed\"\r\n"))
	}
	err = s.Say("BYE (REFERRAL " + quote("sieve://"+public) + ") \"Your scripts are on another server\"\r\n")
	s.Leave() // a script may be on its way
	return errors.Join(errLeave, err)
}
