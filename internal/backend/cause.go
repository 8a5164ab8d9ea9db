package backend

import (
	"errors"
	"net"
	"strings"
	"syscall"
)

// kindError is a kind of another error, whose text it does not repeat.
type kindError struct {
	text   string
	parent error
}

func kindOf(parent error, text string) error { return &kindError{text, parent} }

func (e *kindError) Error() string { return e.text }
func (e *kindError) Unwrap() error { return e.parent }

const notResponding = "not responding"

// Cause says in a few words why a service cannot be reached. It leaves out addresses and ports, so one outage has the
// same cause for every service and on every node.
func Cause(err error) string {
	var (
		recent  *recentError
		dns     *net.DNSError
		errno   syscall.Errno
		timeout net.Error
	)
	switch {
	case errors.As(err, &recent):
		return recent.cause
	case errors.As(err, &dns) && dns.IsNotFound:
		return "its host name is not in the DNS"
	case errors.As(err, &dns):
		return "the DNS lookup of its host name fails"
	case errors.Is(err, ErrHung), errors.As(err, &timeout) && timeout.Timeout():
		return notResponding
	case dropped(err) && !errors.Is(err, ErrTLS):
		return "it closes new connections"
	case errors.As(err, &errno):
		return errno.Error()
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// recentError is the refusal of an open breaker. It keeps the cause of the last failure but not its identity: what was
// a TLS failure then is ErrBreakerOpen now.
type recentError struct{ cause string }

func (e *recentError) Error() string { return "cannot connect: " + e.cause }
func (e *recentError) Unwrap() error { return ErrBreakerOpen }
