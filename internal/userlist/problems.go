package userlist

import (
	"errors"
	"fmt"
	"slices"
)

const maxProblems = 20

// Problems collects the bad lines of a list, so that they can be corrected in one pass. The zero value is ready to use.
type Problems struct {
	named []error
	more  int
}

// Add records err unless it is nil. Line 0 is for a name that is not from a file.
func (p *Problems) Add(line int, err error) {
	switch {
	case err == nil:
	case len(p.named) == maxProblems:
		p.more++
	case line == 0:
		p.named = append(p.named, err)
	default:
		p.named = append(p.named, fmt.Errorf("line %d: %w", line, err))
	}
}

// Err returns the problems, one per line, or nil.
func (p *Problems) Err() error {
	if p.more > 0 {
		return errors.Join(append(slices.Clip(p.named), fmt.Errorf("and %d more", p.more))...)
	}
	return errors.Join(p.named...)
}
