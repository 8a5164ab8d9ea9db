// Package simcyrus is a model of a Cyrus 3.6 backend on a simnet: imapd, lmtpd, sync_server, sync_client, ctl_mboxlist -m and
// cyr_expire, with a disk that can be saved, restored and lost.
//
// Each rule names the function of Cyrus 3.6.1 that it follows, faults included. The model has mail folders on one partition, in
// the layout by unique ID. It has no TLS, quotas, Sieve scripts, calendars, conversations or seen state. A command outside the model is
// refused, and reported by Unmodelled.
package simcyrus

import (
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/simnet"
)

// The ports of the services.
const (
	IMAPPort = 143
	LMTPPort = 2003
	SyncPort = 2005
)

// The accounts. All have Config.Password.
const (
	Admin = "cyrus"
	Proxy = "murder"
)

const partition = "default"

// Config is what does not change.
type Config struct {
	Name      mbox.Server
	Network   *simnet.Network
	Host      string // its name in Network
	Address   string // its IP address
	Namespace mbox.Namespace
	Password  string
}

// Server is a machine with Cyrus.
type Server struct {
	cfg     Config
	sockets *simnet.Process // of outgoing connections

	// One process runs at a time. It holds mu, except while it waits.
	mu        sync.Mutex
	changed   *sync.Cond
	master    *simnet.Process // nil unless Cyrus runs
	paused    bool
	processes map[*process]bool
	locks     map[string]*process
	options   map[string]string
	disk      *disk
	spool     SpoolState
	counter   int

	log, unmodelled []string
}

// New returns a server that is not running, with an empty disk.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, sockets: cfg.Network.Start(cfg.Host), processes: map[*process]bool{},
		locks: map[string]*process{}, disk: newDisk(), spool: SpoolWorking}
	s.changed = sync.NewCond(&s.mu)
	return s
}

// Configure replaces imapd.conf. A later line replaces an earlier one. Processes that are running keep their options.
func (s *Server) Configure(lines ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.options = map[string]string{}
	for line := range strings.SplitSeq(strings.Join(lines, "\n"), "\n") {
		name, value, _ := strings.Cut(line, ":")
		s.options[name] = strings.TrimSpace(value)
	}
}

// Start starts the services.
func (s *Server) Start() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.master = s.cfg.Network.Start(s.cfg.Host)

	for _, service := range []struct {
		name  string
		port  int
		serve func(*process, *stream)
	}{{"imap", IMAPPort, serveIMAP}, {"lmtp", LMTPPort, serveLMTP}, {"csync", SyncPort, serveSync}} {
		ln, err := s.master.Listen(net.JoinHostPort(s.cfg.Address, strconv.Itoa(service.port)))
		if err != nil {
			return err
		}
		go s.accept(ln, service.name, service.serve)
	}
	return nil
}

func (s *Server) accept(ln net.Listener, service string, serve func(*process, *stream)) {
	master := s.currentMaster()
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}

		s.mu.Lock()
		if s.master == master {
			s.spawn(service, func(p *process) { serve(p, p.newStream(conn, true)) }).conns = []net.Conn{conn}
		}
		s.mu.Unlock()
	}
}

func (s *Server) currentMaster() *simnet.Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.master
}

// Running reports whether the services have been started, and not killed.
func (s *Server) Running() bool { return s.currentMaster() != nil }

// Kill ends all processes at once.
func (s *Server) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.master != nil {
		s.master.Kill()
	}
	s.master, s.paused = nil, false
	s.killAll(func(*process) bool { return true })
}

// EndService ends the running processes of a service, such as lmtp.
func (s *Server) EndService(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.killAll(func(p *process) bool { return p.service == name })
}

func (s *Server) killAll(chosen func(*process) bool) {
	for p := range maps.Clone(s.processes) {
		if chosen(p) {
			p.kill()
		}
	}
}

// Pause stops all processes, as SIGSTOP does.
func (s *Server) Pause() error { return s.setPaused(true) }

// Resume ends Pause.
func (s *Server) Resume() error { return s.setPaused(false) }

func (s *Server) setPaused(paused bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = paused
	s.changed.Broadcast()
	return nil
}

// Log returns the latest lines of the log.
func (s *Server) Log(lines int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.log[max(0, len(s.log)-lines):], "\n")
}

// Unmodelled returns the commands that the model could not carry out as Cyrus would.
func (s *Server) Unmodelled() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unmodelled
}

// unique returns a text that no server has returned before.
func (s *Server) unique() string {
	s.counter++
	return fmt.Sprintf("%sx%dx%d", s.cfg.Host, time.Now().Unix(), s.counter)
}

func (s *Server) location() mbox.Location { return mbox.At(s.cfg.Name, partition) }
