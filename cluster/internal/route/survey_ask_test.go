package route

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestPatienceOfAStatus: a status with hashes of large states uses most of the time that its
// caller has, and answers with the hashes that it has before the caller gives up.
func TestPatienceOfAStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for caller, want := range map[time.Duration]time.Duration{10 * time.Second: 9 * time.Second, time.Minute: 54 * time.Second, time.Second: SurveyPatience} {
			ctx, cancel := context.WithTimeout(t.Context(), caller)
			if got := patienceOf(ctx, true); got != want {
				t.Errorf("hashes within %v: %v, want %v", caller, got, want)
			}
			if got := patienceOf(ctx, false); got != SurveyPatience {
				t.Errorf("no hashes within %v: %v", caller, got)
			}
			cancel()
		}
	})
}
