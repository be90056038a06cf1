package backoff

import (
	"testing"
	"time"
)

func TestPauses(t *testing.T) {
	var p Pauses
	now := time.Unix(1_000_000, 0)
	want := func(what string, node string, left time.Duration) {
		t.Helper()
		if got := p.Left(node, now); got != left {
			t.Errorf("%s: the pause of %s lasts %v, want %v", what, node, got, left)
		}
	}
	for _, seconds := range []time.Duration{4, 8, 16, 32, 64, 128, 256, 300, 300} {
		p.Failed("a", now)
		p.Failed("a", now)
		want("two failures at once", "a", seconds*time.Second)
		want("failures of another node", "b", 0)
		now = now.Add(seconds * time.Second)
		want("the pause is over", "a", 0)
	}
	now = now.Add(Longest + time.Second)
	p.Failed("a", now)
	want("a failure long after the last one", "a", First)
	p.Succeeded("a")
	want("a success", "a", 0)
	p.Failed("a", now)
	want("a failure after a success", "a", First)
}
