package console

import (
	"net"
	"net/url"
	"slices"
	"testing"

	"murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/mupdateline"
)

func TestMovingUsersAndHungBackend(t *testing.T) {
	t.Parallel()
	n, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { n.Release() })
	hung, err := net.Listen("tcp", net.JoinHostPort(n.Host(60), "0")) // clients connect, and get no greeting
	check(t, err)
	defer hung.Close()
	host, port, _ := net.SplitHostPort(hung.Addr().String())
	c := harness.Start(t, harness.Options{Net: n, Coordinators: 1, Moves: true, Args: []string{"--set", "move.settle=1h",
		"--set", "backends.default.imap=" + port, "--set", "backends.default.lmtp=" + port}})
	createUsers(t, c, "u1", "u2")
	var list admin.BackendList
	check(t, c.MurderctlJSON(t.Context(), "c1", &list, "backend", "list"))
	move := func(user, flag string) (from, to string) {
		client, err := c.Admin("c1")
		check(t, err)
		defer client.Close()
		status, err := admin.GetUserStatus.With("user", user).Do(t.Context(), client)
		check(t, err)
		to = list.Backends[slices.IndexFunc(list.Backends, func(b admin.Backend) bool { return b.Server != status.Backend })].Server
		_, err = c.Murderctl(t.Context(), "c1", "move", "user", user, "--to", to, "--yes", flag)
		check(t, err)
		return status.Backend, to
	}
	f1 := logIn(t, c, "f1", url.Values{"user": {"cyrus"}, "password": {password}})

	from, to := move("u1", "--now")
	f1.await("/jobs", "No job is running.", "1 of 1 moved", from+" to "+to)
	f1.await("/events?kind=admin", "user.u1 completed its move")
	f1.await("/user?name=u1", "u1 can log in, receive mail", " on "+to+".")

	from, to = move("u2", "--detach") // it waits for move.settle
	f1.await("/jobs", "1 move is running or waiting.", "0 of 1 moved")
	f1.await("/user?name=u2", "u2 can log in, receive mail", "A move from "+from+" to "+to+" is not finished", "murderctl move status ")

	eventually(t, func() string {
		out, err := c.Murderctl(t.Context(), "c1", "backend", "status", "--ping")
		check(t, err)
		return lacks(string(out), to+": disk ")
	})
	f1.await("/backends", "Free space", " free; ", " in all, read ")

	writer, err := mupdateline.Login(c.Addr("c1", "mupdate"), "cyrus", password)
	check(t, err)
	defer writer.Close()
	_, err = writer.Do("ACTIVATE", "user.u3", host+"!default", "u3\tlrs\t")
	check(t, err)
	_, err = c.Murderctl(t.Context(), "c1", "backend", "add", host)
	check(t, err)
	f1.await("/user?name=u3", "u3 cannot read mail right now: backend "+host+" did not respond in time.")
}
