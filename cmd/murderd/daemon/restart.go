package daemon

import (
	"context"
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"murder/internal/config"
	"murder/internal/lifecycle"
)

// lastSessions is how long the sessions get that began during the shutdown. New clients wait meanwhile, so with
// listen.Grace and the next start it must stay under 3 s.
const lastSessions = time.Second

// lastLimit is how long a service may take for its last sessions. An interrupted delivery would be repeated, and an
// interrupted mailbox change left half done, so those get longer although new clients wait.
func (d *daemon) lastLimit(s *service) time.Duration {
	if s.commits {
		return max(lastSessions, d.cfg.Node.DrainTimeout.Duration/3)
	}
	return lastSessions
}

// inheritPorts takes over the listening sockets of the previous process. The returned function closes those that are
// not in use. So does a start that takes too long, because a refused client can try another node.
func (d *daemon) inheritPorts(sockets map[string]*os.File) (release func()) {
	d.ports.Inherit(sockets)
	late := time.AfterFunc(d.cfg.Cluster.ReadyTimeout.Duration+20*time.Second, d.ports.Release)
	return func() {
		late.Stop()
		d.ports.Release()
	}
}

// bequeathPorts lets systemd hold the listening sockets until the next process accepts from them. A coordinator's MUPDATE
// and replication ports are left out: a backend that is refused there connects to another coordinator at once.
func (d *daemon) bequeathPorts() {
	stored := false
	d.ports.Bequeath(func(addr string, socket syscall.Conn) bool {
		if d.cfg.Votes() && slices.Contains(slices.Concat(d.cfg.MUPDATE.Listen, d.cfg.MUPDATE.ListenTLS, d.cfg.Replication.Listen), addr) {
			return false
		}
		err := lifecycle.Store(addr, socket)
		if err != nil && !errors.Is(err, lifecycle.ErrNoManager) {
			d.log.Warn("systemd did not take a listening socket; it refuses clients during a restart", "address", addr, "err", err)
		}
		stored = stored || err == nil
		return err == nil
	})
	if !stored {
		return
	}
	if err := lifecycle.Settle(); err != nil {
		d.log.Warn("systemd has not confirmed that it holds the listening sockets", "err", err)
	}
}

func (d *daemon) isAgent() bool { return d.cfg.Node.Role == config.Agent }

// queuesClients reports whether new clients wait for the next process during a restart.
func (d *daemon) queuesClients() bool { return d.cfg.Serves() || d.isAgent() }

// storeAgentPorts lets systemd hold an agent's sockets all the time. Its backend has no other node to try, so it should
// wait for the next process after a crash too.
func (d *daemon) storeAgentPorts() {
	if d.isAgent() {
		d.bequeathPorts()
	}
}

// withdrawAgentPorts undoes storeAgentPorts, so that a drained agent refuses Cyrus and can bind its ports again later.
func (d *daemon) withdrawAgentPorts() {
	if !d.isAgent() {
		return
	}
	var addrs []string
	for _, l := range d.cfg.Listeners() {
		addrs = append(addrs, *l.Addrs...)
	}
	if err := lifecycle.Withdraw(addrs); err != nil {
		d.log.Warn("systemd may still hold the listening sockets; restart murderd instead of undraining it", "err", err)
	}
}

// warnBalancers fails /readyz and returns when load balancers will have noticed. Clients are served as usual until then.
func (d *daemon) warnBalancers() (noticed time.Time) {
	d.leaving.Store(true)
	if !d.serving.Swap(false) || !d.cfg.Serves() {
		return time.Now()
	}
	return time.Now().Add(d.cfg.Node.DrainTimeout.Duration / 10)
}

// dismissSessions ends the present sessions while the ports stay open, so that a slow client keeps nobody else waiting.
func (d *daemon) dismissSessions() {
	stage := lifecycle.Stage{Name: "present sessions", Limit: d.cfg.Node.DrainTimeout.Duration}
	for _, s := range d.services.all() {
		if s.dismiss != nil {
			stage.Parts = append(stage.Parts, s.dismiss)
		}
	}
	lifecycle.Stop(context.Background(), d.log, stage)
}
