package operations

import (
	"fmt"
	"slices"
	"testing"
)

// This file is the model of acknowledged changes other than new mail. Each client changes objects of its own, such as a folder or
// a script, and abandons one at its first failure. So an object's state is that after its last acknowledged change, or after
// the one that failed.

// change is one command, and the state in which it leaves its object.
type change struct{ kind, state string }

// progress says how far an object's changes have got.
type progress struct {
	acknowledged []change
	unknown      *change // it has had no positive response, but may have been applied
}

func (p *progress) record(c change, ok bool) {
	if ok {
		p.acknowledged = append(p.acknowledged, c)
	} else {
		p.unknown = &c
	}
}

// lost returns the latest acknowledged change that a state lacks, or nil.
func (p *progress) lost(state string) *change {
	if len(p.acknowledged) == 0 || p.unknown != nil && p.unknown.state == state {
		return nil
	}
	if last := &p.acknowledged[len(p.acknowledged)-1]; last.state != state {
		return last
	}
	return nil
}

func (p *progress) String() string {
	if p.unknown != nil {
		return fmt.Sprint("acknowledged ", p.acknowledged, ", then attempted ", *p.unknown)
	}
	return fmt.Sprint("acknowledged ", p.acknowledged)
}

func TestProgressAllowsOnlyTheLastTwoStates(t *testing.T) {
	changes := []change{{"CREATE", "a"}, {"RENAME", "b"}, {"DELETE", "none"}}
	for _, c := range []struct {
		responses []bool
		allowed   []string
	}{
		{[]bool{false}, []string{"none", "a", "b"}},
		{[]bool{true}, []string{"a"}},
		{[]bool{true, false}, []string{"a", "b"}},
		{[]bool{true, true}, []string{"b"}},
		{[]bool{true, true, false}, []string{"none", "b"}},
		{[]bool{true, true, true}, []string{"none"}},
	} {
		var p progress
		for i, ok := range c.responses {
			p.record(changes[i], ok)
		}

		allowed := slices.DeleteFunc([]string{"none", "a", "b"}, func(state string) bool { return p.lost(state) != nil })
		if !slices.Equal(allowed, c.allowed) {
			t.Errorf("%s: allows %q, want %q", &p, allowed, c.allowed)
		}
	}
}
