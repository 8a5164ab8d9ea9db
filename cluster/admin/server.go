package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"murder/internal/mbox"
	"murder/internal/safejson"
)

// Node is what the handler needs of a node.
type Node interface {
	Init(context.Context, InitRequest) (InitAnswer, error)
	JoinWithin(ctx context.Context, token string, timeout time.Duration) error
	CreateToken(context.Context, TokenRequest) (TokenAnswer, error)
	Tokens() []TokenInfo
	RevokeToken(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	Promote(ctx context.Context, node string, force bool) error
	Demote(ctx context.Context, node string, voters ...string) error
	Remove(ctx context.Context, node string, voters ...string) error
	SetAddress(ctx context.Context, node, address string) error
	Drain(ctx context.Context, node string) error
	Undrain(ctx context.Context, node string) error
	Finalize(context.Context) (FinalizeAnswer, error)

	Status(context.Context) Status
	Digest(context.Context) (DigestReport, error)
	Backup(context.Context, io.Writer) error
	RestoreAsOf(ctx context.Context, backup io.Reader, apply bool, index uint64) (RestoreReport, error)

	View() mbox.View
	Barrier(context.Context) (uint64, error)
	History(name mbox.Name) []Event
	Conflicts() []Conflict
	ConflictsBetween(a, b mbox.Server) []Conflict
	Reservations() []Reservation

	Repairer
	Finder
	Follower
	Rotator

	Live() Health
	Ready(context.Context, ReadyQuery) Health
	Healthy(context.Context) Health
}

// ReadyQuery narrows what counts as ready.
type ReadyQuery struct {
	Leader  bool          // this node must lead
	Voter   bool          // this node must vote, if it is to be a voter
	MaxLag  uint64        // entries behind the leader, 0 for the default
	Barrier time.Duration // a barrier must succeed within it, 0 for none
}

const (
	requestLimit = 30 * time.Second
	joinLimit    = 5 * time.Minute // a large copy takes its time
	maxRequest   = 1 << 20
	restoreLimit = time.Hour
	maxBackup    = 4 << 30
	healthHeader = "Murder-Health"

	mediaJSON   = "application/json"
	mediaLines  = "application/x-ndjson"
	mediaBinary = "application/octet-stream"
)

// Handler serves the routes of a node with admin access for every client. The listener must restrict who connects.
func Handler(n Node) http.Handler {
	api := NewHandler(NodeRoutes(n))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api.ServeHTTP(w, r.WithContext(WithCaller(r.Context(), Caller{Access: AccessAdmin, Delegate: true})))
	})
}

type handler struct {
	node    Node
	lists   chan struct{} // slots
	listAge time.Duration
}

func (h handler) backup(w http.ResponseWriter, r *http.Request) {
	begun := &startedWriter{ResponseWriter: w, stall: streamStall}
	if err := h.node.Backup(r.Context(), begun); err != nil {
		if !begun.started {
			writeError(w, err)
			return
		}
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
}

// startedWriter knows whether the answer has begun, and gives up on a client that takes nothing for so long.
type startedWriter struct {
	http.ResponseWriter
	started bool
	stall   time.Duration
}

func (w *startedWriter) Write(p []byte) (int, error) {
	if !w.started {
		w.started = true
		w.Header().Set("Content-Type", mediaBinary)
	}
	http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.stall))
	return w.ResponseWriter.Write(p)
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", mediaJSON)
	w.WriteHeader(code)
	_ = safejson.NewEncoder(w).Encode(v) // the client has gone
}

// writeError sorts errors by what the operator can do about them.
func writeError(w http.ResponseWriter, err error) {
	var ready *Error
	var refused interface{ Refused() bool }
	e := &Error{Code: http.StatusInternalServerError, Message: err.Error()}
	switch {
	case errors.As(err, &ready):
		e = ready
	case errors.As(err, &refused) && refused.Refused():
		e.Code = http.StatusConflict
	case errors.Is(err, mbox.ErrUnknownOutcome):
		e.Code = http.StatusGatewayTimeout
		e.Hint = "check murderctl node list before you retry"
	case errors.Is(err, mbox.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		e.Code = http.StatusServiceUnavailable
		e.Hint = "a majority of the coordinators must be running: see murderctl node list"
	}
	writeJSON(w, e.Code, e)
}
