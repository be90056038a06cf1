package clock

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// clockLab is a node's clock among peers whose clocks the test sets.
type clockLab struct {
	*Clock
	text bytes.Buffer
	// at is the real time. ahead holds how far each clock is ahead of it; the node's own
	// clock is under "". A peer in down does not answer.
	at    time.Duration
	ahead map[string]time.Duration
	down  map[string]bool
	known bool
}

var clockStart = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func newClockLab(peers ...string) *clockLab {
	l := &clockLab{ahead: map[string]time.Duration{}, down: map[string]bool{}, known: true}
	l.Clock = New(Node{
		Wall:  func() time.Time { return clockStart.Add(l.at + l.ahead[""]) },
		Peers: func() ([]string, bool) { return peers, l.known },
		Ask: func(_ context.Context, node string) (time.Time, error) {
			if l.down[node] {
				return time.Time{}, errors.New("down")
			}
			return clockStart.Add(l.at + l.ahead[node]), nil
		},
		Log: slog.New(slog.NewTextHandler(&l.text, nil)),
	})
	l.mono = func() time.Duration { return l.at }
	return l
}

// stamp returns how far the time that stamps entries is ahead of the real time.
func (l *clockLab) stamp() time.Duration { return l.Now().Sub(clockStart.Add(l.at)) }

func (l *clockLab) want(t *testing.T, what string, reliable bool, stamp time.Duration) {
	t.Helper()
	if got := l.Reliable(); got != reliable || l.stamp() != stamp {
		t.Errorf("%s: reliable is %t, entries are %s ahead; want %t, %s", what, got, l.stamp(), reliable, stamp)
	}
}

func TestClockOfOneNodeThatIsSet(t *testing.T) {
	l := newClockLab("b", "c")
	ctx := t.Context()
	l.known = false
	if l.Measure(ctx) {
		t.Error("it measured before it knew its peers")
	}
	l.want(t, "before a measurement", false, 0)
	l.known = true
	l.Measure(ctx)
	l.want(t, "all agree", true, 0)
	if offset, alarm := l.Status(); offset == nil || *offset != 0 || alarm != "" {
		t.Errorf("status %v, %q", offset, alarm)
	}
	l.ahead[""] = 5 * time.Second
	l.at += time.Second
	l.Measure(ctx)
	l.want(t, "five seconds are allowed", true, 5*time.Second)

	// The clock is set forward between two measurements: the node notices at once.
	l.at += time.Second
	l.ahead[""] = time.Hour
	l.want(t, "set and not measured", false, 5*time.Second)
	select {
	case <-l.jumped:
	default:
		t.Error("the loop was not woken to measure")
	}
	l.Measure(ctx)
	l.at += time.Minute
	l.want(t, "measured", false, 0)
	offset, alarm := l.Status()
	if offset == nil || *offset != int64(time.Hour) || !strings.Contains(alarm, "1h0m0s ahead of the median") {
		t.Errorf("status %v, %q", offset, alarm)
	}
	l.Measure(ctx)
	if n := strings.Count(l.text.String(), "level=ERROR"); n != 1 {
		t.Errorf("%d errors are logged, want one:\n%s", n, l.text.String())
	}
	// No peer answers: the last measurement stays valid.
	l.down["b"], l.down["c"] = true, true
	l.ahead[""] = 0
	if l.Measure(ctx) {
		t.Error("no peer answered, and a measurement was reported")
	}
	l.want(t, "corrected, not measured", false, 0)
	l.down["c"] = false
	l.Measure(ctx)
	l.want(t, "corrected", true, 0)
	if !strings.Contains(l.text.String(), "agrees with its peers again") {
		t.Errorf("the end is not logged:\n%s", l.text.String())
	}
	l.ahead[""] = -time.Hour
	l.Measure(ctx)
	l.want(t, "behind the only one that answers", false, -time.Hour)
	l.down["b"] = false
	l.Measure(ctx)
	l.want(t, "behind", false, 0)
	if _, alarm := l.Status(); !strings.Contains(alarm, "1h0m0s behind the median") {
		t.Errorf("alarm %q", alarm)
	}
}

// A measurement lasts a second if a peer is down, so a clock is often set during one.
func TestAClockThatIsSetDuringAMeasurement(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after time.Duration
	}{
		{"set forward", 0, time.Hour},
		{"set back", 0, -time.Hour},
		{"corrected forward", -time.Hour, 0},
		{"corrected back", time.Hour, 0},
		{"corrected too far", -time.Hour, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newClockLab("b", "c")
			l.ahead[""] = c.before
			l.Measure(t.Context())

			var set atomic.Bool
			wall, ask := l.node.Wall, l.node.Ask
			l.node.Wall = func() time.Time {
				if set.Load() {
					return wall().Add(c.after - c.before)
				}
				return wall()
			}
			var asked sync.WaitGroup
			asked.Add(2)
			l.node.Ask = func(ctx context.Context, node string) (time.Time, error) {
				asked.Done()
				asked.Wait()
				set.Store(true)
				return ask(ctx, node)
			}
			l.Measure(t.Context())

			l.want(t, "measured", c.after == 0, 0)
			if offset, _ := l.Status(); time.Duration(*offset) != c.after {
				t.Errorf("the offset is %s, want %s", time.Duration(*offset), c.after)
			}
		})
	}
}

// The clocks of the peers go on while the node waits for one that is down.
func TestAMeasurementThatWaitsForAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Node{
			Wall:  func() time.Time { return time.Now().Add(-time.Hour) },
			Peers: func() ([]string, bool) { return []string{"b", "c", "down"}, true },
			Ask: func(ctx context.Context, node string) (time.Time, error) {
				if node == "down" {
					<-ctx.Done()
					return time.Time{}, ctx.Err()
				}
				time.Sleep(100 * time.Millisecond)
				there := time.Now()
				time.Sleep(100 * time.Millisecond)
				return there, nil
			},
			Log: slog.New(slog.DiscardHandler),
		})
		c.Measure(t.Context())
		if ahead := time.Until(c.Now()); ahead != 0 {
			t.Errorf("entries are %s ahead", ahead)
		}
	})
}

// A node whose clock is right stays reliable while the clock of one peer is off.
func TestClockOfAnotherNode(t *testing.T) {
	l := newClockLab("b", "c")
	l.ahead["b"] = time.Hour
	l.Measure(t.Context())
	l.want(t, "one of three is off", true, 0)
	l.down["c"] = true
	l.at += time.Second
	l.Measure(t.Context())
	l.want(t, "one of the two that are left is off, and no node knows which: the earlier counts", false, 0)
	l.down["c"] = false
	l.Measure(t.Context())
	l.want(t, "the third is back", true, 0)
}

// All clocks are set forward by the same amount: the cluster accepts the new time.
func TestClocksThatAreSetTogether(t *testing.T) {
	l := newClockLab("b", "c")
	l.Measure(t.Context())
	for _, n := range []string{"", "b", "c"} {
		l.ahead[n] = time.Hour
	}
	l.want(t, "not measured", false, 0)
	l.Measure(t.Context())
	l.want(t, "measured", true, time.Hour)
}

func TestClockOfALoneNode(t *testing.T) {
	l := newClockLab()
	l.Measure(t.Context())
	l.ahead[""] = -time.Hour
	l.Measure(t.Context())
	l.want(t, "it has only its own clock", true, -time.Hour)

	cut := newClockLab("b")
	cut.down["b"] = true
	cut.Measure(t.Context())
	cut.want(t, "no answer since the start", true, 0)
}

// For any clocks of which at most a minority is wrong: a node stamps entries within
// MaxOffset of the real time, and it is reliable exactly if its own clock is within
// MaxOffset too.
func TestAMinorityOfWrongClocks(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.IntRange(1, 4).Draw(rt, "half")
		var peers []string
		for i := range 2 * n {
			peers = append(peers, fmt.Sprint("p", i))
		}
		l := newClockLab(peers...)
		wrong := rapid.Permutation(append([]string{""}, peers...)).Draw(rt, "nodes")[:rapid.IntRange(0, n).Draw(rt, "wrong")]
		for _, p := range wrong {
			l.ahead[p] = time.Duration(rapid.IntRange(-1e6, 1e6).Draw(rt, "ahead")) * time.Millisecond
		}
		l.Measure(t.Context())
		l.at += time.Second
		off := l.ahead[""].Abs() > MaxOffset
		if l.Reliable() == off {
			rt.Fatalf("%s ahead, with %v: reliable is %t", l.ahead[""], l.ahead, !off)
		}
		if l.stamp().Abs() > MaxOffset {
			rt.Fatalf("entries are stamped %s ahead, with %v", l.stamp(), l.ahead)
		}
	})
}

func TestManyPeersAreAskedInTurn(t *testing.T) {
	var peers []string
	for i := range 3 * clockPeers {
		peers = append(peers, fmt.Sprint("p", i))
	}
	l := newClockLab(peers...)
	asked := map[string]bool{}
	for range 3 {
		list, _ := l.nextPeers()
		if len(list) != clockPeers {
			t.Fatalf("%d peers are asked at a time", len(list))
		}
		for _, p := range list {
			asked[p] = true
		}
	}
	if len(asked) != len(peers) {
		t.Errorf("%d of %d peers were asked", len(asked), len(peers))
	}
}

// A node starts with a wrong clock while its peers are down. They are back when it is elected.
func TestMeasureOnce(t *testing.T) {
	l := newClockLab("b", "c")
	l.ahead[""], l.down["b"], l.down["c"] = time.Hour, true, true
	l.Measure(t.Context())
	clear(l.down)
	l.MeasureOnce(t.Context())
	l.want(t, "the first election", false, 0)

	l.ahead["b"], l.ahead["c"] = time.Hour, time.Hour
	l.MeasureOnce(t.Context())
	l.want(t, "a later election asks nobody", false, 0)
}

func TestANodeVouchesOnlyForTheTimeOfItsPeers(t *testing.T) {
	l := newClockLab("b", "c")
	want := func(when string, want bool) {
		t.Helper()
		if _, agreed := l.Agreed(); agreed != want {
			t.Errorf("%s: agreed is %t", when, agreed)
		}
	}
	want("before a measurement", false)
	l.Measure(t.Context())
	want("with a right clock", true)
	l.ahead[""] = 2 * time.Second
	want("after the clock was set", false)
	l.Measure(t.Context())
	want("after the next measurement", false)
}
