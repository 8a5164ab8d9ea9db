package bench

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/test/kit/imapline"
)

// What does the same listing cost with ten times the folders? The user has that many own folders and sees that many shared
// ones, and the administrator's map has that many users in each of ten domains. CPU time includes the client's.
func BenchmarkIMAPListGrowth(b *testing.B) {
	for _, folders := range []int{1000, 10_000} {
		addr := serveList(b, mbox.Namespace{Alt: true, Virtual: true}, buildMap(b, func(add func(name, acl string)) {
			add("user.few", "few\tlr\t")
			add("small.test!user.one", "")
			for i := range folders {
				add(fmt.Sprintf("user.few.Work.f%d", i), "few\tlr\t")
				add(fmt.Sprintf("team.f%d", i), "anyone\tlr\t")
				for d := range 10 {
					add(fmt.Sprintf("d%d.test!user.u%d", d, i), "")
				}
			}
		}))
		for _, c := range [][2]string{{"few", "INBOX"}, {"few", "%"}, {"few", "Work/f1"}, {"few", "Shared Folders/%"}, {"few", "Shared Folders/team/f1"},
			{"cyrus", "user/u1@d5.test"}, {"cyrus", "user/u1/*"}, {"cyrus", "*@small.test"}} {
			b.Run(fmt.Sprintf("folders=%d/%s lists %s", folders, c[0], strings.ReplaceAll(c[1], "/", ".")), func(b *testing.B) {
				l, err := imapline.Login(addr, c[0], password)
				if err != nil {
					b.Fatal(err)
				}
				defer shutIMAP(l)
				list := func() {
					if _, err := l.OK(`LIST "" %q`, c[1]); err != nil {
						b.Fatal(err)
					}
				}
				list() // waits until the frontend has read the map
				runtime.GC()
				before := ownCPU()
				for b.Loop() {
					list()
				}
				b.ReportMetric(float64((ownCPU()-before).Microseconds())/float64(b.N), "cpu-µs/op")
			})
		}
	}
}
