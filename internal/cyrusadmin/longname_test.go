package cyrusadmin

import (
	"strings"
	"testing"

	"murder/internal/mbox"
)

func TestTemporaryNamesFitEveryRelease(t *testing.T) {
	seen := map[mbox.Name]bool{}
	for _, root := range []string{"user.kim.", "example.org!user.kim.", "example.org!", ""} {
		for length := 450; length <= SafeNameLen; length++ {
			f := Folder{Name: mbox.Name(root + strings.Repeat("x", length-len(root)-2) + ".y"), UniqueID: "id"}
			hidden := (&Client{}).HiddenName(f.Name)
			if len(hidden) > SafeNameLen || seen[hidden] || !(mbox.Namespace{}).IsDeleted(hidden) {
				t.Errorf("%s is hidden as %s", f.Name, hidden)
			}
			seen[hidden] = true

			f.Name = SwapName(f)
			if len(f.Name) > SafeNameLen || !strings.HasPrefix(string(f.Name), root) || SwapName(f) != f.Name {
				t.Errorf("a folder below %q is parked as %s", root, f.Name)
			}
		}
	}
}
