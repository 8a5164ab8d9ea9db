package operator

import (
	"context"
	"log/slog"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
)

// Operator answers what an operator asks of the map, and repairs it on his word.
type Operator struct {
	// Outages returns one finding for each backend that fails.
	Outages func(context.Context) []admin.Finding
	// Settings returns one finding for each setting that differs between nodes. It may be nil.
	Settings func(context.Context) []admin.Finding
	// MailBackups returns the findings about the backups of the mail. It may be nil.
	MailBackups func(admin.Status) []admin.Finding

	id      string // of the node
	node    Node
	propose func(context.Context, fsm.Command) error
	now     func() time.Time
	log     *slog.Logger
}

// Node is what an operator's questions and repairs go to.
type Node interface {
	State() *fsm.View
	Barrier(context.Context) (uint64, error)
	Write(context.Context, []mbox.Write) ([]mbox.Verdict, error)
	Status(context.Context) admin.Status
}

// New makes an operator of the node with an id; propose makes one command happen once, or says why not.
func New(id string, n Node, propose func(context.Context, fsm.Command) error, now func() time.Time, log *slog.Logger) *Operator {
	return &Operator{id: id, node: n, propose: propose, now: now, log: log,
		Outages: func(context.Context) []admin.Finding { return nil }}
}
