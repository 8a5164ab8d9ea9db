// Package servers chooses among the servers of one directory or database: the first that answers, in the
// order of the configuration. One that fails is left out for a while and then tried by one question, so
// that an outage costs the users whom it hits first a moment and all others nothing. One slow question is no
// outage: the server is greeted on a new connection before it is left out. When the server in use fails, all others
// are tried before a login is refused, including those that are left out.
package servers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/auth"
	"murder/internal/obs"
)

var (
	// ErrDown is wrapped by the error of a question that shows that the server is down: no connection, or a broken one.
	ErrDown = errors.New("no answer")
	// ErrSlow is wrapped by the error of a question whose time was over. That may be the question's fault.
	ErrSlow = errors.New("no answer")
)

// Waited is the error of what took too long.
func Waited(what string, limit time.Duration) error {
	return fmt.Errorf("%w: %s took more than %v", ErrSlow, what, limit)
}

const (
	// leftOut is how long a server that failed is not asked.
	leftOut = 5 * time.Second
	// reminder is the time between two messages about an outage.
	reminder = time.Minute
)

// List is the servers of one source. It is safe for concurrent use.
type List struct {
	// Hit says in the log whom it hits that no server answers.
	Hit string
	// Patience is what an operator can do for a server that is slow; "" for nothing.
	Patience string

	source string
	log    *slog.Logger
	up     *prometheus.GaugeVec
	now    func() time.Time
	greet  func(i int) error

	mu       sync.Mutex
	servers  []server
	reminded time.Time // of an outage of all
}

type server struct {
	name    string
	down    error // why it is left out; nil if it is not
	retry   time.Time
	probing bool // one question finds out whether it is back
	stale   bool // another server has failed since this one did, so down may be out of date
	// life ends when the server is found to be down, and with it the waiting of others for it.
	life context.Context
	end  context.CancelFunc

	greeting *greeting // under way, nil if there is none
}

// outage is ErrDown, found out by a question that was slow and a greeting that failed.
type outage struct{ slow, greeting error }

func (o *outage) Error() string {
	return o.slow.Error() + ", and a new connection failed: " + o.greeting.Error()
}

func (*outage) Unwrap() error { return ErrDown }

// greeting finds out whether a server answers anybody, for all who wait to know.
type greeting struct {
	done chan struct{}
	err  error
}

// New returns the list of a source's servers, which are called as the operator calls them. greet tells whether a server
// answers on a new connection; it has a limit of its own, and is needed only where errors wrap ErrSlow.
func New(source string, names []string, greet func(i int) error, log *slog.Logger, metrics prometheus.Registerer) *List {
	l := &List{Hit: "its users, and those of later sources, cannot log in unless their login is cached",
		source: source, log: log, now: time.Now, greet: greet, up: obs.Register(metrics, prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "murder_sign_on_up", Help: "1 if an authentication server responds, 0 while it is skipped after a failure.",
		}, []string{"source", "server"}))}
	if greet != nil {
		l.Patience = "raise timeout"
	}
	for _, name := range names {
		s := server{name: name}
		s.life, s.end = context.WithCancel(context.Background())
		l.servers = append(l.servers, s)
		l.up.WithLabelValues(source, name).Set(1)
	}
	return l
}

// Name returns what a server is called.
func (l *List) Name(i int) string { return l.servers[i].name }

// Ask puts a question to the first server that is not left out, and to the next as long as the error wraps
// ErrDown or ErrSlow. The context of a question ends also when another one finds that its server is down. When no
// server answers, the error wraps auth.ErrUnavailable. An operator's question (auth.Anew) leaves none out.
//
// A second round tries the servers that were left out: all of them if this question has seen a failure itself, and
// otherwise the stale ones. So during a long outage of all servers, logins are still refused without waiting.
func (l *List) Ask(ctx context.Context, question func(ctx context.Context, i int) error) error {
	var last, slow error
	tried := make([]bool, len(l.servers))
	for turn := range 2 * len(l.servers) {
		i, second := turn%len(l.servers), turn >= len(l.servers)
		if tried[i] {
			continue
		}
		life, ok := l.admit(i, auth.IsAnew(ctx) || second && (last != nil || slow != nil), second)
		if !ok {
			continue
		}
		tried[i] = true
		asked, cancel := context.WithCancel(ctx)
		release := context.AfterFunc(life, cancel)
		err := question(asked, i)
		release()
		cancel()
		if errors.Is(err, ErrSlow) && ctx.Err() == nil && life.Err() == nil {
			if down := l.greeted(i); down != nil {
				err = &outage{err, down}
				l.learn(i, err) // even if the client has gone meanwhile
			} else {
				l.learn(i, nil)
				slow = fmt.Errorf("%s: %w, although the server responds to other queries: find out why it is slow", l.servers[i].name, err)
				if l.Patience != "" {
					slow = fmt.Errorf("%w, or %s", slow, l.Patience)
				}
				continue
			}
		}
		if ctx.Err() != nil && err != nil { // the client has gone: that says nothing about the server
			l.giveBack(i)
			return fmt.Errorf("%s: %w: %w", l.servers[i].name, auth.ErrUnavailable, ctx.Err())
		}
		if err != nil && life.Err() != nil && asked.Err() != nil {
			continue // found out by somebody else
		}
		l.learn(i, err)
		if !errors.Is(err, ErrDown) {
			return err
		}
		last = err
	}
	if slow != nil {
		return fmt.Errorf("%w: %w", auth.ErrUnavailable, slow)
	}
	return l.allDown(last)
}

// Greet opens a new connection to each server, which shows its current certificate. Failures are left for logins to find.
func (l *List) Greet() {
	var all sync.WaitGroup
	for i := range l.servers {
		all.Go(func() { _ = l.greeted(i) })
	}
	all.Wait()
}

// greeted greets a server, once for all who ask at the same time.
func (l *List) greeted(i int) error {
	l.mu.Lock()
	g := l.servers[i].greeting
	if g != nil {
		l.mu.Unlock()
		<-g.done
		return g.err
	}
	g = &greeting{done: make(chan struct{})}
	l.servers[i].greeting = g
	l.mu.Unlock()
	g.err = l.greet(i)
	l.mu.Lock()
	l.servers[i].greeting = nil
	l.mu.Unlock()
	close(g.done)
	return g.err
}

// admit tells whether a server may be asked, and for how long. A server that is left out may be asked if always is
// set, or if ifStale is and the server is stale.
func (l *List) admit(i int, always, ifStale bool) (context.Context, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.servers[i]
	if s.down != nil {
		if forced := always || ifStale && s.stale; !forced && (s.probing || l.now().Before(s.retry)) {
			return nil, false
		}
		s.probing = true
		if s.life.Err() != nil {
			s.life, s.end = context.WithCancel(context.Background())
		}
	}
	return s.life, true
}

// giveBack lets another question find out what this one did not.
func (l *List) giveBack(i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.servers[i].probing = false
}

func (l *List) learn(i int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.servers[i]
	switch {
	case errors.Is(err, ErrDown):
		if s.down == nil {
			what := "authentication server does not respond"
			if len(l.servers) > 1 {
				what += ", trying the next one"
			}
			l.log.Warn(what, "source", l.source, "server", s.name, "err", err)
			for other := range l.servers {
				l.servers[other].stale = true
			}
		}
		s.down, s.retry, s.probing, s.stale = err, l.now().Add(leftOut), false, false
		s.end()
		l.up.WithLabelValues(l.source, s.name).Set(0)
	case s.probing:
		l.log.Info("authentication server responds again", "source", l.source, "server", s.name)
		s.down, s.probing = nil, false
		l.up.WithLabelValues(l.source, s.name).Set(1)
	}
}

func (l *List) allDown(last error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []string
	for _, s := range l.servers {
		if s.down != nil {
			last = cmp.Or(last, s.down)
			all = append(all, s.name+": "+s.down.Error())
		}
	}
	if last == nil {
		last = ErrDown
	}
	if l.now().Sub(l.reminded) >= reminder {
		l.reminded = l.now()
		hint := "check that the servers are running and reachable from this host"
		if l.Patience != "" {
			hint += "; " + l.Patience + " if they are slow"
		}
		l.log.Error("no server of an authentication source responds: "+l.Hit, "source", l.source, "err", strings.Join(all, "; "), "hint", hint)
	}
	return fmt.Errorf("%w: %w", auth.ErrUnavailable, last)
}

// Retry puts a question to each server that is left out, so that an operator hears how they are now. Without an
// answer before ctx ends nothing changes.
func (l *List) Retry(ctx context.Context, question func(ctx context.Context, i int) error) {
	down := l.Down()
	var all sync.WaitGroup
	for i := range l.servers {
		if down[l.Name(i)] == nil {
			continue
		}
		all.Go(func() {
			l.admit(i, true, false)
			if err := question(ctx, i); err != nil && ctx.Err() != nil {
				l.giveBack(i)
			} else {
				l.learn(i, err)
			}
		})
	}
	all.Wait()
}

// Down returns the servers that are left out, and why.
func (l *List) Down() map[string]error {
	l.mu.Lock()
	defer l.mu.Unlock()
	down := map[string]error{}
	for _, s := range l.servers {
		if s.down != nil {
			down[s.name] = s.down
		}
	}
	return down
}

// AllDown reports whether no server responds.
func (l *List) AllDown() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.servers {
		if s.down == nil {
			return false
		}
	}
	return true
}
