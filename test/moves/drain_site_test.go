package moves

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/internal/mbox"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

// drainSite is a cluster with three backends, real or demo, and a wall clock that the test can move.
type drainSite struct {
	*harness.Cluster
	t        *testing.T
	client   *admin.Client
	clock    string // the file with the clock's offset
	servers  []mbox.Server
	backends map[mbox.Server]mailuser.Backend
	spools   map[mbox.Server]string // nil for demo backends
	users    map[mbox.Name]mailuser.User
	families [][]mbox.Name
}

// drainSiteFunc starts a site. logins are the users that the frontend knows.
type drainSiteFunc func(t *testing.T, logins []string) *drainSite

// newDrainSite starts the cluster. The caller adds the backends.
func newDrainSite(t *testing.T, o harness.Options) *drainSite {
	s := &drainSite{t: t, clock: filepath.Join(t.TempDir(), "skew"), backends: map[mbox.Server]mailuser.Backend{}, users: map[mbox.Name]mailuser.User{}}
	o.Bin, o.Env, o.Coordinators = harness.Build(t, "chaos", "skew"), []string{"MURDER_SKEW=" + s.clock}, harness.Repeat(1, 3)
	o.Args = append([]string{"--set", "reconcile.every=0s", "--set", "move.settle=0s", "--set", "move.keep=1s", "--set", "move.retry_delay=1s"}, o.Args...)
	s.Cluster = harness.Start(t, o)
	var err error
	s.client, err = s.Admin("c1")
	s.must(err)
	t.Cleanup(s.client.Close)
	return s
}

func (s *drainSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *drainSite) setClock(ahead time.Duration) {
	s.must(os.WriteFile(s.clock, []byte(ahead.String()), 0o600))
}

// as runs commands at a backend, and returns their untagged responses.
func (s *drainSite) as(user string, at mbox.Server, commands ...string) string {
	s.t.Helper()
	c, err := mailuser.User{Name: user}.Login(s.backends[at].IMAP)
	s.must(err)
	defer c.Close()
	var lines []string
	for _, command := range commands {
		r, err := c.OK("%s", command)
		s.must(err)
		lines = append(lines, r.Lines...)
	}
	return strings.Join(lines, "\n")
}

// fill appends messages to a user's folder.
func (s *drainSite) fill(user string, at mbox.Server, folder string, count, size int) {
	s.t.Helper()
	c, err := mailuser.User{Name: user}.Login(s.backends[at].IMAP)
	s.must(err)
	defer c.Close()
	for i := 0; i < count; i += 50 { // Fill builds its command in memory
		s.must(mailuser.Fill(c, folder, fmt.Sprint(user, ".", folder, ".", i), min(count-i, 50), size))
	}
}

func drainUsers(count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("u%04d", i))
	}
	return names
}

// addUser creates a user with just the folders that a load needs. Every other one has a quota, if the backend has quotas.
func (s *drainSite) addUser(at mbox.Server, messages int) mailuser.User {
	s.t.Helper()
	u := mailuser.User{Name: fmt.Sprintf("u%04d", len(s.users)), Basic: true}
	commands := []string{"CREATE " + u.Inbox()}
	if s.spools != nil && len(s.users)%2 == 0 {
		commands = append(commands, "SETQUOTA "+u.Inbox()+" (STORAGE 50000000)")
	}
	s.as("cyrus", at, append(commands, "CREATE "+u.Inbox()+"."+mailuser.LoadFolder, "CREATE "+u.Inbox()+"."+mailuser.SharedFolder)...)
	s.fill(u.Name, at, u.Folder(mailuser.SharedFolder), messages, 20_000)
	s.users[mbox.Name(u.Root())] = u
	return u
}

// addFamily creates users of whom each shares a folder with the one before.
func (s *drainSite) addFamily(at mbox.Server, members, messages int) {
	s.t.Helper()
	var family []mbox.Name
	for i := range members {
		u := s.addUser(at, messages)
		if i > 0 {
			s.as("cyrus", at, fmt.Sprintf("SETACL %s.%s %s lrs", u.Inbox(), mailuser.SharedFolder, s.users[family[i-1]].Name))
		}
		family = append(family, mbox.Name(u.Root()))
	}
	s.families = append(s.families, family)
}

// locations returns the backend of every record in the map.
func (s *drainSite) locations() map[mbox.Name]mbox.Server {
	s.t.Helper()
	_, err := admin.GetMailbox.At("user.u0000").WithFlag("consistent", true).Do(s.t.Context(), s.client) // a consistent read
	s.must(err)
	all := map[mbox.Name]mbox.Server{}
	s.must(s.client.EachMailbox(s.t.Context(), admin.MailboxQuery{}, func(m admin.Mailbox) error {
		all[mbox.Name(m.Name)] = mbox.Server(m.Server)
		return nil
	}))
	return all
}

var statusSize = regexp.MustCompile(`SIZE (\d+)`)

// size returns the bytes of a user's mail, as the user sees them.
func (s *drainSite) size(u mailuser.User, at mbox.Server) (bytes float64) {
	s.t.Helper()
	for _, m := range statusSize.FindAllStringSubmatch(s.as(u.Name, at, `LIST "" INBOX* RETURN (STATUS (SIZE))`), -1) {
		n, _ := strconv.Atoi(m[1])
		bytes += float64(n)
	}
	return bytes
}

// ctl runs murderctl with JSON output, and decodes that whatever the exit code.
func (s *drainSite) ctl(result any, args ...string) error {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Minute)
	defer cancel()
	out, err := s.Murderctl(ctx, "c1", append(args, "-o", "json")...)
	if bad := json.Unmarshal(out, result); bad != nil {
		s.t.Fatalf("murderctl %s: %v: %v\n%s", args, bad, err, out)
	}
	return err
}

// preview shows a plan that has moves.
func (s *drainSite) preview(args ...string) (p drain.Preview) {
	s.t.Helper()
	if err := s.ctl(&p, args...); err == nil || !strings.Contains(err.Error(), "nothing was done") || len(p.Moves) == 0 {
		s.t.Fatalf("murderctl %s: %v; plan: %+v", args, err, p)
	}
	return p
}

func (s *drainSite) start(args ...string) (p move.PlanStatus) {
	s.t.Helper()
	s.must(s.ctl(&p, append(args, "--yes", "--detach")...))
	return p
}

// await polls a plan until it is as wanted. It gives up on a failed move, or after two minutes without progress.
func (s *drainSite) await(id uint32, wanted func(move.PlanStatus) bool) move.PlanStatus {
	s.t.Helper()
	progress, since := "", time.Now()
	for pause := 20 * time.Millisecond; ; time.Sleep(pause) {
		p, err := move.GetPlan.At(fmt.Sprint(id)).With("limit", "3").Do(s.t.Context(), s.client)
		if err == nil && wanted(p) {
			return p
		}
		if now := fmt.Sprint(p.Done, p.BytesDone, p.Leftovers); err == nil && now != progress {
			progress, since, pause = now, time.Now(), max(pause, time.Duration(p.Total)*time.Millisecond)
		}
		if p.Failed > 0 || time.Since(since) > 2*time.Minute {
			s.t.Fatalf("plan %d: %+v, %v", id, p, err)
		}
	}
}

// finish waits until all moves are done and their old files are removed.
func (s *drainSite) finish(id uint32) {
	s.t.Helper()
	p := s.await(id, func(p move.PlanStatus) bool { return p.Done == p.Total && p.Leftovers == 0 })
	s.t.Logf("%s: %d moves in %.0f s, %d retries; without access: median %.2f s, longest %.2f s",
		p.Title, p.Done, p.BusySeconds, p.Retries, p.HoldMedianSeconds, p.HoldLongestSeconds)
}

// busy puts a user under load. The function ends that, and checks the user at the backend that the map names then.
func (s *drainSite) busy(inbox mbox.Name) (load *mailuser.Load, check func()) {
	s.t.Helper()
	u, at := s.users[inbox], s.backends[s.locations()[inbox]]
	before, err := u.Picture(at)
	s.must(err)
	load = u.Start(s.t, mailuser.Traffic{Backend: at.IMAP, IMAP: s.Addr("f1", "imap"), LMTP: s.Addr("f1", "lmtp")})
	load.Await(s.t)
	return load, func() {
		s.t.Helper()
		load.Await(s.t)
		load.Check(s.t, before, s.backends[s.locations()[inbox]])
	}
}

// metric returns the sum over all coordinators.
func (s *drainSite) metric(name string) (sum float64) {
	s.t.Helper()
	for _, id := range s.Coordinators() {
		metrics, err := s.Metrics(s.t.Context(), id)
		s.must(err)
		sum += metrics[name]
	}
	return sum
}

var drainSubject = regexp.MustCompile(`Subject: (u\d{4})\.`)

// files counts the message files that each user was created with, by backend.
func (s *drainSite) files() map[mbox.Name]map[mbox.Server]int {
	s.t.Helper()
	counts := map[mbox.Name]map[mbox.Server]int{}
	for server, spool := range s.spools {
		s.must(filepath.WalkDir(spool, func(path string, d os.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".") {
				return nil //nolint:nilerr // staging directories come and go
			}
			data, _ := os.ReadFile(path)
			if m := drainSubject.FindSubmatch(data); m != nil {
				inbox := mbox.Name("user." + string(m[1]))
				if counts[inbox] == nil {
					counts[inbox] = map[mbox.Server]int{}
				}
				counts[inbox][server]++
			}
			return nil
		}))
	}
	return counts
}
