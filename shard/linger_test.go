package shard

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLinger(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		busy, back int // back commands arrive after a millisecond
		took, want time.Duration
	}{
		"few callers never wait": {lingerFrom - 1, 1, 5 * ms, 0},
		"most callers are back":  {16, 14, 5 * ms, ms},
		"too few are back":       {16, 13, 5 * ms, 5 * ms},
		"after a slow entry":     {16, 1, time.Second, maxLinger},
		"enough for an entry":    {4000, MaxEntryCommands / crowdedShare, 5 * ms, ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &Group{cfg: Config{MaxEntryCommands: MaxEntryCommands}, queue: newQueue(4096, nil)}
			time.AfterFunc(ms, func() { _, _ = g.queue.add(&call{}, commandsOf(0, c.back, 1)) })
			begin := time.Now()
			if g.linger(c.busy, c.took); time.Since(begin) != c.want {
				t.Errorf("%s: waited %v, want %v", name, time.Since(begin), c.want)
			}
		})
	}
}
