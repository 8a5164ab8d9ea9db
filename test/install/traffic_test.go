//go:build cyrus

package install

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// longestPause is how long one message may take, with its retries, during planned work.
const longestPause = 30 * time.Second

// traffic is a running traffic.sh.
type traffic struct {
	client *machine
	host   string
}

func startTraffic(client *machine, hosts string) traffic {
	client.copyTo("traffic.sh")
	client.run(fmt.Sprintf(`rm -rf traffic; mkdir traffic; cd traffic; touch log
		nohup bash ../traffic.sh '%s' '%s' >log 2>>errors &`, hosts, password))

	tr := traffic{client, strings.Fields(hosts)[0]}
	tr.await()
	return tr
}

// await waits until both protocols have stored another message.
func (tr traffic) await() {
	tr.client.t.Helper()
	seen := strings.TrimSpace(tr.client.run("wc -l <traffic/log"))
	tr.client.until("", `tail -n 5 traffic/errors
		for protocol in lmtp imap; do tail -n +$((`+seen+` + 1)) traffic/log | grep "^acknowledged traffic-$protocol"; done`)
}

// stop returns the IDs of the acknowledged messages, and the longest time that one took. None may have bounced.
func (tr traffic) stop() (ids []string, longest time.Duration) {
	t := tr.client.t
	t.Helper()
	tr.await()
	tr.client.run("touch traffic/stop")

	retried := 0
	for line := range strings.Lines(tr.client.until("", "cat traffic/stopped traffic/log")) {
		var id string
		var attempts, seconds int
		if _, err := fmt.Sscanf(line, "acknowledged %s %d %d", &id, &attempts, &seconds); err != nil {
			t.Errorf("traffic.sh printed %q", line)
			continue
		}
		ids = append(ids, id)
		longest = max(longest, time.Duration(seconds)*time.Second)
		if attempts > 1 {
			retried++
		}
	}

	t.Logf("%d messages were acknowledged, %d after a retry; the slowest took %v\n%s", len(ids), retried, longest, tr.client.run("cat traffic/errors"))
	return ids, longest
}

// finish stops the traffic, and returns the longest time that a message took. The user must be able to read every
// acknowledged message, and each server must have its file.
func (tr traffic) finish(servers ...*machine) time.Duration {
	t := tr.client.t
	t.Helper()
	ids, longest := tr.stop()

	inbox := strings.Fields(tr.client.run("openssl s_client -quiet -crlf -connect "+tr.host+":993 2>/dev/null || true",
		`a LOGIN jane "`+password+`"`, "b EXAMINE INBOX", "c FETCH 1:* BODY[TEXT]", "d LOGOUT"))
	missing := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(inbox, id) })
	if len(missing) > 0 {
		t.Errorf("the inbox lacks %d of %d acknowledged messages: %q", len(missing), len(ids), missing)
	}

	for _, m := range servers {
		m.until("", `grep -rhaoP --include='[0-9]*.' '^Body of \Ktraffic-\S+' /var/spool/cyrus/mail | sort -u >stored
			sort | comm -23 - stored | diff /dev/null -`, ids...)
	}
	return longest
}
