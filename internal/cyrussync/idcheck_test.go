package cyrussync

import (
	"errors"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

func TestDeletionNeedsAnIDCheck(t *testing.T) {
	folders := []cyrusadmin.Folder{{Name: "user.kim", UniqueID: "a"}, {Name: "user.kim.work", UniqueID: "b"}}
	sharing := func(id string) IDCheck {
		return IDCheck{server: "be1", all: true, shared: map[string][]mbox.Extern{id: {"one", "another"}}}
	}
	allowed := sharing("b")
	allowed.Allow("b")

	for name, c := range map[string]struct {
		check IDCheck
		want  error
	}{
		"no check":          {IDCheck{}, ErrKept},
		"of another server": {IDCheck{server: "be2", all: true}, ErrKept},
		"of fewer folders":  {IDCheck{server: "be1", checked: byUniqueID(folders[:1])}, ErrKept},
		"of these folders":  {IDCheck{server: "be1", checked: byUniqueID(folders)}, nil},
		"shared":            {sharing("b"), ErrSharedFiles},
		"shared by others":  {sharing("c"), nil},
		"allowed":           {allowed, nil},
	} {
		if err := c.check.permits("be1", folders); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
