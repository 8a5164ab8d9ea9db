package backends

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

func TestMarkersOfOneServerAreWrittenInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Registry{}
		write := func(server mbox.Server, do func() error) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return r.Admin(ReachInService).WriteMarker(ctx, server, do)
		}
		succeed := func() error { return nil }

		failure := errors.New("refused")
		err := write("be1", func() error {
			if err := write("be1", succeed); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a second write to the same server: %v, want it to wait", err)
			}
			if err := write("be2", succeed); err != nil {
				t.Errorf("a write to another server: %v", err)
			}
			return failure
		})
		if !errors.Is(err, failure) {
			t.Errorf("got %v, want the write's error", err)
		}

		if err := write("be1", succeed); err != nil {
			t.Errorf("a write after the first has ended: %v", err)
		}
	})
}
