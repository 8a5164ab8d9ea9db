package backend

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"syscall"
	"time"

	"murder/internal/mbox"
)

// Fault is why a service that accepts connections cannot be used.
type Fault struct {
	Reason string // "" if there is none
	Hint   string // what to change
	At     time.Time
	Closed bool // for maintenance, so no setting is wrong
	Slow   bool // it only took too long, so no setting is wrong
}

// hintTLS names the settings on both sides, because the error alone cannot tell which is wrong.
const hintTLS = "in the backend's imapd.conf set tls_server_cert, tls_server_key and allowstarttls; " +
	"trust its certificate with murderctl backend set NAME --fetch-certificate; or change backends.default.tls, verify or ca_file"

// Usable reports whether nothing is known against the service.
func (s *State) Usable() bool { return !s.Down() && !s.Shut() && !s.Faulty() && s.Problem.Reason == "" }

// Failing reports whether a service has an outage, or the server cannot store the mail of several users.
func (s *Set) Failing(name mbox.Server, svc Service) bool {
	down := slices.ContainsFunc(s.State(name), func(st State) bool { return st.Service == svc && st.Down() })
	return down || s.Broken(name, svc) || s.SpoolErrors(name).SeveralUsers
}

// Faulty reports whether the last attempt to log in failed recently for a reason other than our credentials.
func (s *State) Faulty() bool { return s.Fault.Reason != "" && time.Since(s.Fault.At) < refusalFresh }

// Address returns the host and port of a service.
func (set Settings) Address(svc Service) (host string, port int) { return set.Host, set.Port(svc) }

// restartWithin is how long a backend may drop connections during the login before that is a fault.
const restartWithin = 3 * time.Second

// ErrGoodbye matches the errors for a protocol's last words, such as IMAP's BYE.
var ErrGoodbye = errors.New("the backend has ended the session")

// dropped reports whether an error means that the server closed the connection, as it does when it restarts.
func dropped(err error) bool {
	for _, cause := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, ErrGoodbye} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

// restarting takes the outcome of a login, and reports whether it is a failure that a restart would cause.
func (b *breaker) restarting(now time.Time, err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !dropped(err) || errors.Is(err, ErrTLS) {
		b.droppingSince = time.Time{}
		return false
	}
	if b.droppingSince.IsZero() {
		b.droppingSince = now
	}
	return now.Sub(b.droppingSince) < restartWithin
}

// LoginEnded records how the dialogue from the greeting to the login ended. It is not for refusals of a user, nor for
// those of our identity (see LoginFailed). A failure does not open the breaker, and is logged once a minute.
func (s *Set) LoginEnded(name mbox.Server, svc Service, err error) {
	_, srv := s.use(name)
	b := &srv.breakers[svc]
	if err == nil {
		b.worked(time.Now())
	}
	if b.restarting(time.Now(), err) {
		return
	}
	var fault Fault
	if err != nil {
		fault = Fault{Reason: err.Error(), At: time.Now(), Slow: TimedOut(err)}
		if errors.Is(err, ErrTLS) && !fault.Slow {
			fault.Hint = hintTLS
		}
	}
	b.mu.Lock()
	b.fault = fault
	if err == nil && (svc == NNTP || svc == HTTP) { // no check tests these, so Checked never clears it
		b.refusal = ""
	}
	report := err != nil && fault.At.Sub(b.faultLogged) >= alarmEvery
	if report {
		b.used, b.faultLogged = true, fault.At
	}
	b.mu.Unlock()
	if report {
		s.logFault(name, svc, fault)
	}
}

// Checked records the result of an end-to-end test of a service. It holds until the next one, whatever logins succeed
// meanwhile. A zero problem means that the service works, which also clears what earlier logins have recorded.
func (s *Set) Checked(name mbox.Server, svc Service, problem Fault) {
	_, srv := s.use(name)
	b := &srv.breakers[svc]
	b.mu.Lock()
	report := problem.Reason != "" && problem.Reason != b.problem.Reason
	if b.problem = problem; problem.Reason == "" {
		b.fault, b.refusal = Fault{}, ""
	} else {
		b.used = true
	}
	b.mu.Unlock()
	if report {
		s.logFault(name, svc, problem)
	}
}

func (s *Set) logFault(name mbox.Server, svc Service, f Fault) {
	s.log.Error("backend cannot be used", "backend", string(name), "service", svc.String(), "err", f.Reason, "hint",
		cmp.Or(f.Hint, "run murderctl backend check"))
}
