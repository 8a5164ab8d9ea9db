package imap

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"murder/internal/mbox"
)

// countedMap counts the records that are read from it.
type countedMap struct {
	*memory
	read *atomic.Int64
}

type countedView struct {
	mbox.View
	read *atomic.Int64
}

func (m countedMap) View() mbox.View { return countedView{m.memory.View(), m.read} }

func (v countedView) Ascend(from mbox.Name, yield func(mbox.Entry) bool) {
	v.View.Ascend(from, func(e mbox.Entry) bool { v.read.Add(1); return yield(e) })
}

// With ten times the folders, a listing with the same response reads the same number of records.
func TestListCost(t *testing.T) {
	commands := map[string][]string{
		"alice": {`LIST "" INBOX`, `LIST "" %`, `LIST "" Work`, `LIST "" "Shared Folders/%"`, `LIST "" "Other Users/%"`, `LIST "" "Shared Folders/shared/f1"`,
			`LSUB "" INBOX`, `GETMETADATA "Work/D%" /shared/comment`},
		"cyrus": {`LIST "" user/carol`, `LIST "" user/carol/*`, `LIST "" user/u1@other.org`, `LIST "" *@small.org`, `XFER user/nobody* b1`},
	}
	cost := func(folders int) map[string]string {
		var read atomic.Int64
		got := make(map[string]string)
		inVirtualTime(t, rigOptions{config: []func(*Config){func(c *Config) {
			c.Directory, c.Namespace.Virtual = countedMap{c.Directory.(*memory), &read}, true
		}}}, func(t *testing.T, r *rig) {
			r.stubs["b1"].subs["alice"] = []string{"INBOX"}
			r.dir.set("small.org!user.one", "b1!default", "")
			for i := range folders {
				for _, name := range []string{"user.alice.Work.f%d", "shared.f%d", "user.bob.f%d", "other.org!user.u%d"} {
					r.dir.set(mbox.Name(fmt.Sprintf(name, i)), "b1!default", "anyone\tl\t")
				}
			}
			for user, list := range commands {
				d := r.login(user, user)
				for _, command := range list {
					synctest.Wait()
					read.Store(0)
					lines := d.do(command)
					got[command] = fmt.Sprintf("%d records for %q", read.Load(), lines)
				}
			}
		})
		return got
	}
	small, large := cost(20), cost(200)
	for command := range small {
		if small[command] != large[command] {
			t.Errorf("%s: %s, and with ten times the folders %s", command, small[command], large[command])
		}
	}
}

// Commands and responses may list as many UIDs as Cyrus accepts or sends.
func TestLongLines(t *testing.T) {
	inVirtualTime(t, rigOptions{}, func(t *testing.T, r *rig) {
		set := strings.Repeat("1000001,", 16<<10-1) + "1" // 128 KiB
		b1, d := r.stubs["b1"], r.login("A", "alice")
		d.do("SELECT INBOX")
		result, copied := "* SEARCH"+strings.Repeat(" 1000001", 200_000), "OK [COPYUID 1 "+set+" 1:16384] done"
		b1.fail("UID_SEARCH", result+`\nTAG OK done`)
		b1.fail("UID_COPY", "TAG "+copied)
		for command, want := range map[string]string{
			"UID STORE " + set + ` -FLAGS (\Seen)`:  "x OK done",
			"UID SEARCH UID " + set + " UID " + set: result,
			"UID COPY " + set + " Work":             "x " + copied,
		} {
			if got := d.do(command); !slices.Contains(got, want) {
				t.Errorf("%.20s: got %.100q", command, got)
			}
		}
		stranger := r.open("B")
		stranger.expect("* OK ...")
		go stranger.conn.Write([]byte("a ID " + set + "\r\n"))
		stranger.expect("* BYE Line too long")
	})
}
