package capacity

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlySoManyRequestsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memory, requests = 256 << 20, 100
		b := NewBudget(memory)
		if err := b.Take(t.Context(), memory); err != nil {
			t.Fatalf("a request that is larger than the budget: %v", err)
		}
		refused := make(chan error, requests)
		for range requests {
			go func() { refused <- b.Take(t.Context(), MediumRequest+1) }()
		}
		synctest.Wait()
		if waiting := requests - len(refused); waiting != 16 {
			t.Errorf("%d requests wait", waiting)
		}
		began := time.Now()
		for range requests {
			if err := <-refused; !errors.Is(err, ErrFull) {
				t.Errorf("the error is %v", err)
			}
		}
		if waited := time.Since(began); waited != Patience {
			t.Errorf("the requests have waited for %v", waited)
		}
	})
}
