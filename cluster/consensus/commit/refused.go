package commit

import "murder/fsm"

// Refused is the error for a command that was refused, nil for one that was not.
func Refused(r fsm.Result) error {
	if r.Refusal == fsm.NotRefused {
		return nil
	}
	return &RefusedError{Refusal: r.Refusal, Detail: r.Detail}
}

// RefusedError says that the cluster decided against a command.
type RefusedError struct {
	Refusal fsm.Refusal
	Detail  string
}

// Refused tells the admin interface that trying again would not help.
func (r *RefusedError) Refused() bool { return true }

func (r *RefusedError) Error() string {
	if r.Detail == "" {
		return r.Refusal.String()
	}
	return r.Refusal.String() + ": " + r.Detail
}
