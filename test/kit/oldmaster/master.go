// Package oldmaster is a small MUPDATE master for tests that behaves like Cyrus's, its crashes included, so that a
// migration can be tried with Go alone. Backend makes changes as a Cyrus backend does.
//
// All of it was seen at Cyrus 3.6.1: the last writer wins; a stream tells the present state of a name, at most every
// five seconds unless a NOOP asks; a dump holds all writers; and a DELETE or DEACTIVATE of a name that it does not have
// ends the process. It shares no code with our own server, so that a misreading of the protocol cannot hide in both.
package oldmaster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"murder/internal/auth"
	"murder/internal/mbox"
	"murder/test/kit/loopback"
)

// Who may sign on, and how.
const (
	User     = "murder"
	Password = "labpass"
)

// Port is where a master listens on an address of its own.
const Port = "3905"

// Master is a Cyrus MUPDATE master. Its map outlives its process, as on a disk.
type Master struct {
	addr string
	net  *loopback.Net // claimed for addr, or nil
	auth *auth.Mechanisms

	mu      sync.Mutex // Cyrus: mailboxes_mutex, held for a whole dump
	records map[mbox.Name]mbox.Entry
	writes  []mbox.Write

	state     sync.Mutex // of all below; never held for long
	listener  net.Listener
	run       *run
	slaveOf   string
	tick      time.Duration
	dieAt     int // row of the next dump
	crashes   int
	dumps     int
	open, max int
	dead      sync.WaitGroup
}

// run is the life of one process.
type run struct {
	ctx    context.Context
	end    context.CancelFunc
	mu     sync.Mutex
	awake  chan struct{} // closed while it is not stopped by a signal
	inside map[*session]struct{}
}

// Start runs a master on a loopback address of its own.
func Start() (*Master, error) {
	claimed, err := loopback.Claim()
	addr := "127.0.0.1:0"
	switch {
	case err == nil:
		addr = net.JoinHostPort(claimed.Host(10), Port)
	case !errors.Is(err, loopback.ErrOneAddress):
		return nil, err
	}
	m, err := StartAt(addr)
	if err != nil {
		if claimed != nil {
			err = errors.Join(err, claimed.Release())
		}
		return nil, err
	}
	m.net = claimed
	return m, nil
}

// StartAt runs a master at an address, which it keeps when it is restarted.
func StartAt(addr string) (*Master, error) {
	users, err := auth.NewUsers(auth.User{Account: auth.Account{Name: User}, Password: "{PLAIN}" + Password})
	if err != nil {
		return nil, err
	}
	m := &Master{
		addr: addr, records: make(map[mbox.Name]mbox.Entry), tick: 5 * time.Second,
		auth: auth.NewMechanisms(auth.Config{Source: users, Mechs: []string{auth.Plain, auth.ScramSHA256}, AllowPlaintext: true, Pause: -1}),
	}
	return m, m.Restart()
}

// Addr is HOST:PORT.
func (m *Master) Addr() string { return m.addr }

// Close ends it for good.
func (m *Master) Close() {
	m.Stop()
	if m.net != nil {
		_ = m.net.Release()
		m.net = nil
	}
}

// Stop ends the master and all connections; new ones are refused. The map stays.
func (m *Master) Stop() {
	m.state.Lock()
	if m.listener != nil {
		m.listener.Close()
		m.listener = nil
		m.run.end()
	}
	m.state.Unlock()
	m.dead.Wait()
}

// Restart begins a new process at the same address, after ending the one that runs.
func (m *Master) Restart() error {
	m.Stop()
	l, err := net.Listen("tcp", m.addr)
	if err != nil {
		return fmt.Errorf("old master: %w", err)
	}
	m.state.Lock()
	defer m.state.Unlock()
	m.addr, m.listener = l.Addr().String(), l
	m.run = newRun()
	m.dead.Go(func() { m.accept(l) })
	return nil
}

func newRun() *run {
	r := &run{awake: make(chan struct{}), inside: make(map[*session]struct{})}
	close(r.awake)
	r.ctx, r.end = context.WithCancel(context.Background())
	return r
}

// crash ends the process as signal 11 does. Cyrus's program "master" keeps the port and starts another at once.
func (m *Master) crash(r *run) {
	m.state.Lock()
	defer m.state.Unlock()
	if m.run != r || m.listener == nil {
		return
	}
	m.crashes++
	m.run = newRun()
	r.end()
}

// Hang stops the process as SIGSTOP does: connections open, and nothing is answered until Wake.
func (m *Master) Hang() {
	r := m.process()
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.awake:
		r.awake = make(chan struct{})
	default:
	}
}

// Wake is SIGCONT.
func (m *Master) Wake() {
	r := m.process()
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.awake:
	default:
		close(r.awake)
	}
}

func (m *Master) process() *run {
	m.state.Lock()
	defer m.state.Unlock()
	return m.run
}

// live waits while the process is stopped, and is false once it has ended.
func (r *run) live() bool {
	r.mu.Lock()
	awake := r.awake
	r.mu.Unlock()
	select {
	case <-awake:
	case <-r.ctx.Done():
	}
	return r.ctx.Err() == nil
}

// FollowAs makes it a slave of another master, which refuses writes, or with "" the master. It holds for connections
// made afterwards.
func (m *Master) FollowAs(slaveOf string) {
	m.state.Lock()
	defer m.state.Unlock()
	m.slaveOf = slaveOf
}

// SetTick changes how long changes wait in a stream that does not ask for them.
func (m *Master) SetTick(d time.Duration) {
	m.state.Lock()
	defer m.state.Unlock()
	m.tick = d
}

// DieInDump makes the process end after so many rows of its next dump.
func (m *Master) DieInDump(rows int) {
	m.state.Lock()
	defer m.state.Unlock()
	m.dieAt = rows
}

// Set puts records into the map behind everybody's back, as a restored file would. An absent one goes.
func (m *Master) Set(entries ...mbox.Entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range entries {
		if e.State == mbox.Absent {
			delete(m.records, e.Name)
		} else {
			m.records[e.Name] = e
		}
	}
}

// Empty loses the map.
func (m *Master) Empty() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.records)
}

// Map is a copy of all records.
func (m *Master) Map() map[mbox.Name]mbox.Entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.records)
}

// Get returns one record; an absent one has no state.
func (m *Master) Get(name mbox.Name) mbox.Entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.records[name]
}

// Writes are all that it has accepted, in order; By has the peer's address.
func (m *Master) Writes() []mbox.Write {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.writes)
}

// Counts of a master since it was made.
type Counts struct {
	Crashes int
	Dumps   int // UPDATE and LIST, for which all writers waited
	Open    int // connections now
	Most    int // connections at one time
	Streams int // connections now that follow the map
}

// Counts says what has happened to it.
func (m *Master) Counts() Counts {
	m.state.Lock()
	c := Counts{Crashes: m.crashes, Dumps: m.dumps, Open: m.open, Most: m.max}
	r := m.run
	m.state.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	c.Streams = len(r.inside)
	return c
}

func (m *Master) accept(l net.Listener) {
	for {
		nc, err := l.Accept()
		if err != nil {
			return
		}
		m.state.Lock()
		s := &session{m: m, run: m.run, nc: nc, slaveOf: m.slaveOf}
		m.open++
		m.max = max(m.max, m.open)
		m.state.Unlock()
		m.dead.Go(func() {
			cut := context.AfterFunc(s.run.ctx, func() { nc.Close() })
			s.serve()
			cut()
			nc.Close()
			m.state.Lock()
			m.open--
			m.state.Unlock()
		})
	}
}
