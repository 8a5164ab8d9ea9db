package mupdate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"murder/internal/mbox"
	"murder/test/kit/oldmaster"
	"murder/test/kit/safety"
)

// A master that tells nothing by itself tells all when it is asked, to each of many who ask at once.
func TestCatchUp(t *testing.T) {
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	old.SetTick(time.Hour)
	c, err := Dial(t.Context(), ClientConfig{Addresses: []string{old.Addr()}, SASL: Password(oldmaster.User, oldmaster.Password)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.CatchUp(t.Context()); !errors.Is(err, ErrNotStreaming) {
		t.Errorf("before the stream: %v", err)
	}
	var seen sync.Map
	synced, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- c.Update(t.Context(), nil, Events{
			Row:    func(e mbox.Entry) error { seen.Store(e.Name, e.State); return nil },
			Synced: func() error { close(synced); return nil },
		})
	}()
	<-synced
	be := oldmaster.Backend{Server: "be1", Master: old.Addr}
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			name := mbox.Name(fmt.Sprintf("user.u%d", i))
			if err := be.Create(name, ""); err != nil {
				t.Error(err)
			}
			if err := c.CatchUp(t.Context()); err != nil {
				t.Error(err)
			}
			if state, _ := seen.Load(name); state != mbox.Active {
				t.Errorf(safety.Violation+"%s is %v after catching up", name, state)
			}
		})
	}
	all.Wait()

	old.Hang()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := c.CatchUp(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while the master hangs: %v", err)
	}
	waits := make(chan error, 1)
	go func() { waits <- c.CatchUp(t.Context()) }()
	old.Stop()
	if err := <-waits; !errors.Is(err, ErrNotStreaming) {
		t.Errorf("when the stream ends: %v", err)
	}
	if err := <-ended; err == nil {
		t.Error("the stream ended without an error")
	}
}
