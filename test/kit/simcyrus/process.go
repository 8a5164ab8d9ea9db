package simcyrus

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"runtime"
	"strconv"
	"strings"
	"time"

	"murder/internal/mbox"
)

// process is one of Cyrus's processes. Its methods run on its own goroutine, which ends when the process is killed.
type process struct {
	*Server
	service string
	options map[string]string
	conns   []net.Conn
	killed  bool
	done    chan struct{}

	user       mbox.UserID       // who has logged in
	staged     map[string]string // uploaded files, by GUID
	showsSieve bool              // replication includes the mailboxes for scripts
}

// spawn starts a process. The caller holds s.mu.
func (s *Server) spawn(service string, run func(*process)) *process {
	p := &process{Server: s, service: service, options: s.options, done: make(chan struct{}), staged: map[string]string{}}
	s.processes[p] = true
	go func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		defer p.kill()
		p.proceed()
		run(p)
	}()
	return p
}

func (p *process) kill() {
	if p.killed {
		return
	}
	p.killed = true
	delete(p.processes, p)
	maps.DeleteFunc(p.locks, func(_ string, holder *process) bool { return holder == p })
	for _, c := range p.conns {
		c.Close()
	}
	close(p.done)
	p.changed.Broadcast()
}

// exit ends the process, as fatal and abort do.
func (p *process) exit() { runtime.Goexit() }

func (p *process) proceed() {
	for p.paused && !p.killed {
		p.changed.Wait()
	}
	if p.killed {
		p.exit()
	}
}

// waitFor lets other processes run during a call that blocks.
func (p *process) waitFor(call func()) {
	p.mu.Unlock()
	call()
	p.mu.Lock()
	p.proceed()
}

func (p *process) sleep(d time.Duration) { p.waitFor(func() { time.Sleep(d) }) }

func (p *process) awaitUnlocked(key string) {
	for p.locks[key] != nil && p.locks[key] != p {
		p.changed.Wait()
		p.proceed()
	}
}

// lock takes a lock that the process may hold already (mboxname.c, mboxname_lock).
func (p *process) lock(key string) (unlock func()) {
	p.awaitUnlocked(key)
	if p.locks[key] == p {
		return func() {}
	}

	p.locks[key] = p
	return func() {
		if p.locks[key] == p {
			delete(p.locks, key)
			p.changed.Broadcast()
		}
	}
}

// lockOwners locks the namespaces of one or two mailboxes' owners, in a fixed order (imapd.c, cmd_rename).
func (p *process) lockOwners(first, second mbox.Name) (unlock func()) {
	a, b := p.ownerKey(first), p.ownerKey(second)
	unlockLower, unlockHigher := p.lock(min(a, b)), p.lock(max(a, b))
	return func() {
		unlockHigher()
		unlockLower()
	}
}

func (p *process) lockOwner(name mbox.Name) (unlock func()) { return p.lock(p.ownerKey(name)) }

func (p *process) ownerKey(name mbox.Name) string { return "user " + string(p.owner(name)) }

// option returns a setting. One with the service's name as its prefix comes first (libconfig.c, config_read_file).
func (p *process) option(name, otherwise string) string {
	return cmp.Or(p.options[p.service+"_"+name], p.options[name], otherwise)
}

func (p *process) seconds(name, otherwise string) time.Duration {
	n, _ := strconv.Atoi(strings.TrimSuffix(p.option(name, otherwise), "s")) // the tests write whole seconds
	return time.Duration(n) * time.Second
}

func (p *process) logf(text string) {
	p.log = append(p.log, fmt.Sprintf("%s %s: %.300s", time.Now().Format("15:04:05.000"), p.service, text))
}

func (p *process) notModelled(command string) error {
	p.unmodelled = append(p.unmodelled, fmt.Sprintf("%s: %.200q", p.service, command))
	return errUnknownCommand
}

// connect uses the first address that accepts a connection, whatever it does then (backend.c, backend_connect).
func (p *process) connect(host, port string) (*stream, error) {
	addrs, err := p.sockets.Lookup(context.Background(), host)
	timeout := p.seconds("client_timeout", "10")
	for _, addr := range addrs {
		var conn net.Conn
		p.waitFor(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			conn, err = p.sockets.Dial(ctx, net.JoinHostPort(addr.String(), port))
			p.adopt(conn)
		})
		if err == nil {
			s := p.newStream(conn, false)
			s.timeout = timeout // until the caller has logged in
			return s, nil
		}
	}
	return nil, err
}

// adopt has a new connection closed with the process, even if that has been killed while it dialed.
func (p *process) adopt(conn net.Conn) {
	if conn == nil {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = append(p.conns, conn)
	if p.killed {
		conn.Close()
	}
}
