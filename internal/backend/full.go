package backend

import "time"

// A Cyrus service at its maxchild leaves new connections in the listen queue (master/master.c, main), so it looks hung to a
// probe. Often our own pools are what fills it.

// releaseEvery is how often a probe that is not greeted has an idle connection closed. Several fit into probeWait.
const releaseEvery = 400 * time.Millisecond

// Pooled lets a probe that is not greeted take the place of this connection. release closes the connection if it is idle,
// and reports whether it did.
func (c *Conn) Pooled(release func() bool) { c.release.Store(&release) }

// Served records a complete dialogue on a connection that all users share. The service then works even if it greets no
// further connection, so that kind of outage ends.
func (c *Conn) Served() {
	b, m := &c.srv.breakers[c.svc], &c.srv.monitors[c.svc]
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.downSince.IsZero() && b.lastErr == notResponding && m.heardSince(b.lastAt) {
		b.workedAt, b.downSince = time.Now(), time.Time{}
	}
}

// makeRoom closes one idle connection of a service after the other, until greeted is closed or stop is called.
func (srv *server) makeRoom(svc Service, greeted <-chan struct{}) (stop func()) {
	wait := releaseEvery + srv.monitors[svc].patience() - probeWait // longer for a service that always greets slowly
	if svc == IMAP {
		wait += quietAfter - releaseEvery // a user's cached connection costs more to replace
	}
	stopped := make(chan struct{})
	go func() {
		for ; ; wait = releaseEvery {
			select {
			case <-time.After(wait):
				srv.open.releaseOne(svc)
			case <-greeted:
				return
			case <-stopped:
				return
			}
		}
	}()
	return func() { close(stopped) }
}

func (o *openConns) releaseOne(svc Service) {
	var releases []func() bool
	o.mu.Lock()
	for c := range o.all {
		if release := c.release.Load(); c.svc == svc && release != nil {
			releases = append(releases, *release)
		}
	}
	o.mu.Unlock() // closing takes it
	for _, release := range releases {
		if release() {
			return
		}
	}
}
