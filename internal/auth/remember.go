package auth

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/internal/obs"
)

const (
	rememberUsers   = 100_000
	rememberForUser = 16

	// The same wrong password is refused from memory for wrongAtFirst, then for twice as long each time, so that
	// a telephone with an old password asks less often than directories lock an account.
	wrongAtFirst = 2 * time.Minute
	wrongAtMost  = 30 * time.Minute

	// Any other refusal, such as that of a locked account, says nothing about the password and may end at any time.
	refusedFor = 3 * time.Second

	// busyWait bounds how long a login waits for a source that keeps answering others.
	busyWait = 25 * time.Second

	questionTimeout = 5 * time.Second // unless RememberConfig says otherwise
	questions       = 64              // at a time
)

// RememberConfig says how a remote source is spared.
type RememberConfig struct {
	Name    string        // of the source, for metrics
	For     time.Duration // a right password is not asked about again; 0 for never: nothing is remembered
	Outage  time.Duration // the same while the source cannot be reached
	Timeout time.Duration // how long the source may answer nobody; 0 means 5 s
	// Canonical rewrites the names that the source returns, as in Config; nil leaves them alone.
	Canonical func(string) (string, error)
	Metrics   prometheus.Registerer
}

// Remember stands before a source that is asked over a connection. It bounds the questions, their time and
// their number, and remembers passwords that were right and wrong: as HMAC with a key made at start, never as
// they are. It is an AccountSource if the source is one.
func Remember(source Source, cfg RememberConfig) Source {
	cfg.Timeout = cmp.Or(cfg.Timeout, questionTimeout)
	r := &memory{
		Source: source, cfg: cfg, key: randomBytes(32), places: make(chan struct{}, questions), memos: newMemos(),
		asked: make(map[asked]*question),
		took: obs.Register(cfg.Metrics, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "murder_sign_on_seconds", Help: "Time that a source needed to check a password or to find an account.",
			Buckets: []float64{.001, .003, .01, .03, .1, .3, 1, 3, 10},
		}, []string{"source"})),
		results: obs.Register(cfg.Metrics, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "murder_sign_on_total", Help: "Requests to an authentication source, by result (ok, rejected, unknown, unavailable, remembered).",
		}, []string{"source", "result"})),
	}
	if accounts, ok := source.(AccountSource); ok {
		return &accountMemory{r, accounts}
	}
	return r
}

type mac [sha256.Size]byte

// asked is what a question is about.
type asked struct {
	mac      mac
	protocol string
}

var errBrokeOff = fmt.Errorf("%w: the query was interrupted", ErrUnavailable)

// A question is under way; whoever asks the same waits for its answer.
type question struct {
	done    chan struct{}
	account Account
	err     error
}

type memory struct {
	Source
	cfg     RememberConfig
	key     []byte
	places  chan struct{}
	heard   atomic.Int64 // unix nanoseconds of the last answer
	took    *prometheus.HistogramVec
	results *prometheus.CounterVec

	memos *memos

	mu    sync.Mutex
	asked map[asked]*question
}

// accountMemory is the memory of a source that can look up. Accounts are remembered for an outage only.
type accountMemory struct {
	*memory
	accounts AccountSource
}

// Lookup implements AccountSource.
func (r *accountMemory) Lookup(ctx context.Context, user string, c Conn) (Account, error) {
	a, err := r.ask(ctx, func(ctx context.Context) (Account, error) { return r.accounts.Lookup(ctx, user, c) })
	if r.cfg.For <= 0 {
		return a, err
	}
	key := r.mac(user, "") // which is no password
	if c.Shown {
		key = r.mac(user, "\x00") // nor is this
	}
	known := r.memos.find(user, c.Protocol, key)
	switch {
	case err == nil:
		r.memos.add(user, memo{mac: key, protocol: c.Protocol, at: time.Now(), owner: r.canonical(a.Name), account: a, lookup: true})
	case errors.Is(err, ErrRejected):
		r.revoke(user, c.Protocol, err)
	case known != nil && time.Since(known.at) < r.cfg.Outage:
		return r.again(known)
	}
	return a, err
}

// again is the answer of a memo.
func (r *memory) again(known *memo) (Account, error) {
	r.count("remembered")
	if known.refusal != nil {
		return Account{}, known.refusal
	}
	known.account.Remembered = true
	return known.account, nil
}

// Verify implements Source.
func (r *memory) Verify(ctx context.Context, user, password string, c Conn) (Account, error) {
	verify := func(ctx context.Context) (Account, error) { return r.Source.Verify(ctx, user, password, c) }
	if r.cfg.For <= 0 {
		return r.ask(ctx, verify)
	}
	key := r.mac(user, password)
	known := r.memos.find(user, c.Protocol, key)
	if known != nil && time.Since(known.at) < known.lasts {
		return r.again(known)
	}
	a, err := r.once(ctx, asked{key, c.Protocol}, verify)
	if errors.Is(err, ErrUnavailable) && known != nil && known.refusal == nil && time.Since(known.at) < r.cfg.Outage {
		return r.again(known)
	}
	r.learn(user, memo{mac: key, protocol: c.Protocol, at: time.Now(), account: a}, known, err)
	return a, err
}

var errSameAsBefore = fmt.Errorf("the same password as before: %w", ErrRejected)

// learn caches what a source says to a password. known is what it said before, if anything.
func (r *memory) learn(user string, m memo, known *memo, err error) {
	if err == nil {
		m.owner, m.lasts = r.canonical(m.account.Name), r.cfg.For
		r.memos.add(user, m)
		return
	}
	if !errors.Is(err, ErrRejected) {
		return
	}
	r.revoke(user, m.protocol, err)
	if known != nil {
		m.owner = known.owner
		if known.refusal == nil { // it is no longer right by the account's other names either
			r.memos.drop(user, func(old *memo) bool { return old.isPassword() && old.account.Label == known.account.Label })
		}
	}
	switch {
	case errors.Is(err, ErrUnknownUser), errors.Is(err, ErrExpired):
		return
	case !wrongPassword(err):
		m.refusal, m.lasts = err, refusedFor
	case known != nil && wrongAtFirst <= known.lasts && known.refusal != nil:
		m.refusal, m.lasts = errSameAsBefore, min(2*known.lasts, wrongAtMost)
	default:
		m.refusal, m.lasts = errSameAsBefore, wrongAtFirst
	}
	r.memos.add(user, m)
}

// revoke drops what would still admit a user, even in an outage, whom the source now calls inactive or unknown.
func (r *memory) revoke(user, protocol string, err error) {
	var inactive *StateError
	switch {
	case errors.As(err, &inactive):
		for _, name := range []string{user, r.canonical(inactive.Name)} {
			r.memos.drop(name, func(m *memo) bool { return m.refusal == nil })
		}
	case errors.Is(err, ErrUnknownUser): // which may hold for one protocol only
		r.memos.drop(user, func(m *memo) bool { return m.refusal == nil && m.protocol == protocol })
	}
}

func (r *memory) canonical(name string) string {
	if r.cfg.Canonical != nil {
		if id, err := r.cfg.Canonical(name); err == nil {
			return id
		}
	}
	return name
}

func (r *memory) mac(user, password string) (sum mac) {
	h := hmac.New(sha256.New, r.key)
	fmt.Fprintf(h, "%d %s %s", len(user), user, password)
	h.Sum(sum[:0])
	return sum
}

// Forget drops all that is cached about a user, by any of the account's names; about all users if it is "".
func (r *memory) Forget(user string) { r.memos.forget(user) }

// once puts a question, unless somebody else waits for the answer to the same: mail programs open several
// connections at once.
func (r *memory) once(ctx context.Context, key asked, f func(context.Context) (Account, error)) (Account, error) {
	r.mu.Lock()
	q, under := r.asked[key]
	if !under {
		q = &question{done: make(chan struct{}), err: errBrokeOff}
		r.asked[key] = q
	}
	r.mu.Unlock()
	if under {
		select {
		case <-q.done:
			if !errors.Is(q.err, context.Canceled) { // who has asked hung up: ask anew
				return q.account, q.err
			}
		case <-ctx.Done():
			return Account{}, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
		}
		return r.ask(ctx, f)
	}
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.asked, key)
		close(q.done)
	}()
	q.account, q.err = r.ask(ctx, f)
	return q.account, q.err
}

// ask puts a question to the source when there is room for one more. The time in the queue does not count:
// after a restart all users come back at once, and the source answers them one after the other.
func (r *memory) ask(ctx context.Context, f func(context.Context) (Account, error)) (a Account, err error) {
	if err = r.queue(ctx); err != nil {
		r.count("unavailable")
		return a, err
	}
	defer func() { <-r.places }()
	ctx, cancel := r.whileAnswering(ctx)
	defer cancel()
	began := time.Now()
	a, err = active(f(ctx))
	if ctx.Err() == nil {
		r.heard.Store(time.Now().UnixNano())
	} else if errors.Is(context.Cause(ctx), errNoAnswer) && errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%w: %w for %v: check whether it hangs, or all its workers are busy",
			ErrUnavailable, errNoAnswer, r.cfg.Timeout)
	}
	r.took.WithLabelValues(r.cfg.Name).Observe(time.Since(began).Seconds())
	switch {
	case err == nil:
		r.count("ok")
	case errors.Is(err, ErrUnknownUser):
		r.count("unknown")
	case errors.Is(err, ErrRejected):
		r.count("rejected")
	default:
		r.count("unavailable")
		if !errors.Is(err, ErrUnavailable) {
			err = fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
	}
	return a, err
}

var errNoAnswer = errors.New("the source has not responded")

// whileAnswering returns a context that lasts while the source answers anybody, up to busyWait. A source has a queue
// of its own: saslauthd's workers sleep for seconds after each wrong password.
func (r *memory) whileAnswering(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, max(busyWait, r.cfg.Timeout))
	ctx, giveUp := context.WithCancelCause(ctx)
	go func() {
		for left := r.cfg.Timeout; left > 0; left = r.cfg.Timeout - time.Since(time.Unix(0, r.heard.Load())) {
			select {
			case <-time.After(left):
			case <-ctx.Done():
				return
			}
		}
		giveUp(errNoAnswer)
	}()
	return ctx, func() { giveUp(nil); cancel() }
}

// queue waits for a place as long as the source answers anybody.
func (r *memory) queue(ctx context.Context) error {
	look := time.NewTicker(r.cfg.Timeout)
	defer look.Stop()
	for {
		select {
		case r.places <- struct{}{}:
			return nil
		case <-look.C:
			if time.Now().UnixNano()-r.heard.Load() > int64(r.cfg.Timeout) {
				return fmt.Errorf("%w: too many queries are already waiting", ErrUnavailable)
			}
		case <-ctx.Done():
			return fmt.Errorf("%w: waiting for a free slot: %w", ErrUnavailable, ctx.Err())
		}
	}
}

func (r *memory) count(result string) { r.results.WithLabelValues(r.cfg.Name, result).Inc() }
