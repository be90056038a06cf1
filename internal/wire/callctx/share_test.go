package callctx

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestShareOfTheTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := Share(t.Context(), 3, 4, time.Hour); got != time.Hour {
			t.Errorf("without a deadline: %v", got)
		}
		open, cancel := WithShare(t.Context(), 3, 4)
		if deadline, ok := open.Deadline(); ok {
			t.Errorf("a deadline out of nothing: %v", deadline)
		}
		if cancel(); open.Err() == nil {
			t.Error("cancel does not end the context")
		}
		for _, tt := range []struct {
			left     time.Duration
			part, of int
			want     time.Duration
		}{
			{4 * time.Second, 3, 4, 3 * time.Second},
			{4 * time.Second, 1, 2, 2 * time.Second},
			{-4 * time.Second, 1, 2, -2 * time.Second},
			{200 * 365 * 24 * time.Hour, 3, 4, 150 * 365 * 24 * time.Hour},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), tt.left)
			if got := Share(ctx, tt.part, tt.of, time.Hour); got != tt.want {
				t.Errorf("%d/%d of %v: %v, want %v", tt.part, tt.of, tt.left, got, tt.want)
			}
			short, end := WithShare(ctx, tt.part, tt.of)
			if deadline, _ := short.Deadline(); tt.left > 0 && time.Until(deadline) != tt.want {
				t.Errorf("a context with %d/%d of %v ends after %v, want %v", tt.part, tt.of, tt.left, time.Until(deadline), tt.want)
			}
			end()
			cancel()
		}
	})
}
