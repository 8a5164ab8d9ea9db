package outcome

import (
	"errors"
	"fmt"
)

// Classes of failure: what is known about the outcome.
const (
	ClassNotProposed = 0 // nothing happened: try again, here or elsewhere
	ClassBusy        = 1 // nothing happened: the leader's queue is full
	ClassUnknown     = 2 // it may have happened: try again under the same number only
	ClassRefused     = 3 // nothing happened, and trying again would not help: the text says why
	ClassUnsupported = 4 // nothing happened: this node's version of the program does not know the request
)

// Failure is an attempt that did not end in an answer.
type Failure struct {
	Class byte
	Text  string
	cause error // what the format wrapped, known to this process only
}

func (f *Failure) Error() string { return f.Text }

func (f *Failure) Unwrap() error { return f.cause }

// Refused tells the admin interface that trying again would not help.
func (f *Failure) Refused() bool { return f.Class == ClassRefused }

func NotProposed(format string, args ...any) error {
	return failure(ClassNotProposed, format, args)
}

func Unknown(format string, args ...any) error {
	return failure(ClassUnknown, format, args)
}

func Refuse(format string, args ...any) error {
	return failure(ClassRefused, format, args)
}

func Unsupported(format string, args ...any) error {
	return failure(ClassUnsupported, format, args)
}

func failure(class byte, format string, args []any) *Failure {
	err := fmt.Errorf(format, args...)
	return &Failure{class, err.Error(), errors.Unwrap(err)}
}

// ClassOf reads the class of an error; anything unforeseen counts as unknown.
func ClassOf(err error) byte {
	var f *Failure
	if errors.As(err, &f) {
		return f.Class
	}
	return ClassUnknown
}
