package oldmaster

import (
	"errors"

	"murder/internal/mbox"
	"murder/test/kit/mupdateline"
)

// Backend makes changes as a Cyrus backend does: a new connection for each, to whatever address the name of its master
// has at that moment.
type Backend struct {
	Server mbox.Server
	Master func() string // HOST:PORT
	// User and Password sign on; those of the package if empty.
	User, Password string
}

const partition = "default"

func (b *Backend) session(do func(c *mupdateline.Conn) error) error {
	user, password := b.User, b.Password
	if user == "" {
		user, password = User, Password
	}
	c, err := mupdateline.Login(b.Master(), user, password)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := do(c); err != nil {
		return err
	}
	_, err = c.Send("LOGOUT") // Cyrus: its answer is not waited for
	return err
}

func (b *Backend) make(c *mupdateline.Conn, name mbox.Name, at mbox.Location, acl mbox.ACL) error {
	if _, err := c.Do("RESERVE", string(name), string(at)); err != nil {
		return err
	}
	_, err := c.Do("ACTIVATE", string(name), string(at), string(acl))
	return err
}

// Create makes a mailbox.
func (b *Backend) Create(name mbox.Name, acl mbox.ACL) error {
	return b.session(func(c *mupdateline.Conn) error { return b.make(c, name, mbox.At(b.Server, partition), acl) })
}

// Rename is also how Cyrus deletes, with delete_mode "delayed". From 3.6 on it sends no partition then.
func (b *Backend) Rename(from, to mbox.Name, acl mbox.ACL) error {
	return b.session(func(c *mupdateline.Conn) error {
		if _, err := c.Do("DELETE", string(from)); err != nil {
			return err
		}
		return b.make(c, to, mbox.At(b.Server, ""), acl)
	})
}

// Expire removes a mailbox for good (Cyrus: cyr_expire, and delete_mode "immediate" to 3.2).
func (b *Backend) Expire(name mbox.Name) error {
	return b.session(func(c *mupdateline.Conn) error {
		_, err := c.Do("DELETE", string(name))
		return err
	})
}

// Refused reports whether a master has answered with a refusal.
func Refused(err error) bool { return errors.As(err, new(*mupdateline.RefusedError)) }
