package imap

import (
	"strings"
	"sync/atomic"
	"testing"

	"murder/internal/mbox"
)

// doubtedMap reports that alice's mailboxes may be an earlier owner's while doubt is set.
type doubtedMap struct {
	*memory
	doubt *atomic.Bool
}

func (m doubtedMap) View() mbox.View { return doubtedView{m.memory.View(), m.doubt.Load()} }

type doubtedView struct {
	mbox.View
	doubt bool
}

func (v doubtedView) OwnerInDoubt(name mbox.Name) bool {
	return v.doubt && strings.HasPrefix(string(name), "user.alice")
}

// withDoubt runs a test on a site where alice shares a folder with bob.
func withDoubt(t *testing.T, test func(*testing.T, *rig, *atomic.Bool)) {
	var doubt atomic.Bool
	configure := func(c *Config) { c.Directory = doubtedMap{c.Directory.(*memory), &doubt} }
	inVirtualTime(t, rigOptions{config: []func(*Config){configure}}, func(t *testing.T, r *rig) {
		r.stubs["b1"].add("user.alice.Private", "alice\tlrswipkxtecda\tbob\tlr\t")
		test(t, r, &doubt)
	})
}

func TestOwnerInDoubtEndsSession(t *testing.T) {
	for _, command := range []string{"SELECT Private", "STATUS Private (MESSAGES)", `LIST "" *`, "ESEARCH IN (personal) ALL"} {
		t.Run(command, func(t *testing.T) {
			withDoubt(t, func(_ *testing.T, r *rig, doubt *atomic.Bool) {
				d := r.login("A", "alice")
				d.do("STATUS INBOX (MESSAGES)")

				doubt.Store(true)
				d.send("x " + command)
				d.expect("* BYE [UNAVAILABLE] ...")
			})
		})
	}
}

func TestOwnerInDoubtBlocksSharedFolders(t *testing.T) {
	for verb, command := range map[string]string{
		"STATUS":  `LIST "" "Other Users/alice/Private" RETURN (STATUS (MESSAGES))`,
		"EXAMINE": `ESEARCH IN (mailboxes "Other Users/alice/Private") ALL`,
	} {
		t.Run(verb, func(t *testing.T) {
			withDoubt(t, func(t *testing.T, r *rig, doubt *atomic.Bool) {
				d := r.login("B", "bob")
				for _, blocked := range []bool{true, false} {
					doubt.Store(blocked)
					response := d.do(command)
					if asked := r.stubs["b1"].saw(verb); asked == blocked {
						t.Errorf("blocked: %t, backend asked: %t, response: %q", blocked, asked, response)
					}
				}
			})
		})
	}
}
