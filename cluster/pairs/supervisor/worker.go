package supervisor

import (
	"context"
	"sync"

	"murder/fsm"
	"murder/internal/mbox"
)

// Worker does one kind of I/O for the pairs that need it. T is its state for one pair.
type Worker[T any] struct {
	Needed func(*fsm.View, Roles) bool
	// Start begins the work with Assignment.Go. It must not block.
	Start func(*Assignment) *T
	// Forget removes the worker's findings when it is no longer needed.
	Forget func(*Facts)

	running sync.Map // the *T of each backend
}

// worker is a Worker of any type.
type worker interface {
	neededBy(*fsm.View, Roles) bool
	start(context.Context, *sync.WaitGroup, *pair) (stop func())
}

// Register adds the worker while the node is being opened.
func (w *Worker[T]) Register(s *Supervisor) { s.workers = append(s.workers, w) }

// Of returns the worker's state for a backend, or nil if it is not running for that backend.
func (w *Worker[T]) Of(backend mbox.Server) *T {
	stored, _ := w.running.Load(backend)
	state, _ := stored.(*T)
	return state
}

// All yields the worker's state for each pair, in no order.
func (w *Worker[T]) All(yield func(*T) bool) {
	for _, state := range w.running.Range {
		if !yield(state.(*T)) {
			return
		}
	}
}

func (w *Worker[T]) neededBy(v *fsm.View, roles Roles) bool { return w.Needed(v, roles) }

func (w *Worker[T]) start(ctx context.Context, tasks *sync.WaitGroup, p *pair) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	w.running.Store(p.roles.Backend, w.Start(&Assignment{p.roles, ctx, tasks, p}))

	return func() {
		cancel()
		w.running.Delete(p.roles.Backend)

		p.mu.Lock()
		defer p.mu.Unlock()
		w.Forget(&p.facts)
	}
}

// Assignment is one worker's access to one pair. It ends when the worker is no longer needed, or the roles or the leader change.
type Assignment struct {
	Roles

	ctx   context.Context
	tasks *sync.WaitGroup
	pair  *pair
}

// Go runs tasks that must return promptly when the assignment ends.
func (a *Assignment) Go(tasks ...func(context.Context)) {
	for _, task := range tasks {
		a.tasks.Go(func() { task(a.ctx) })
	}
}

// Facts returns what all workers have found about the pair.
func (a *Assignment) Facts() Facts { return a.pair.read() }

// Report records a result, unless the assignment has ended. change must not block.
func (a *Assignment) Report(change func(*Facts)) {
	a.pair.mu.Lock()
	defer a.pair.mu.Unlock()
	if a.ctx.Err() == nil {
		change(&a.pair.facts)
	}
}
