package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/transport"
)

// A server that is asked to stop while it reads large snapshots, or while its disk hangs, does not keep its process
// alive.
func TestCloseReturnsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{lifecycle: transport.NewLifecycle(), gate: &gate{}, ready: make(chan struct{}), ran: make(chan struct{})}
		s.ctx, s.stop = context.WithCancel(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		begin := time.Now()
		if err := s.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(begin) != 8*time.Second+closeGrace {
			t.Errorf("Close returned %v after %v", err, time.Since(begin))
		}
		close(s.ran) // it has read them
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
