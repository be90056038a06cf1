// Package clock decides whose time stamps the entries that a node proposes.
//
// The time of a log never goes back. An entry from a clock that is an hour ahead would make the next leader time out everything
// an hour early. So a node whose clock is off stamps entries with the median of the clocks that it last asked, advanced by a clock
// that nobody sets, and proposes nothing that time drives. It does not step down: that would turn a wrong clock into an outage.
package clock

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// MaxOffset is how far a node's clock may differ from the median of the cluster. If
	// it differs more, the node proposes no command that depends on the time, such as a
	// timeout.
	MaxOffset = 5 * time.Second
	// agreedOffset is how far it may differ while the node corrects the clocks of callers. Otherwise the node would make right clocks wrong.
	agreedOffset = 500 * time.Millisecond
	// clockEvery is how often a node asks the others for their time. clockPatience is how
	// long an answer may take: the time in a later answer is too inexact.
	clockEvery, clockPatience = 2 * time.Second, time.Second
	// clockRetry is the pause after a measurement that failed.
	clockRetry = 200 * time.Millisecond
	// clockPeers bounds how many nodes one measurement asks.
	clockPeers = 8
)

// Node is all that a clock needs of its node.
type Node struct {
	// Wall is the node's own clock.
	Wall func() time.Time
	// Peers lists the other nodes, once they are known.
	Peers func() (list []string, known bool)
	// Ask asks a node for its time.
	Ask func(ctx context.Context, node string) (time.Time, error)
	Log *slog.Logger
}

// Clock checks whether this node's clock agrees with those of its peers, and provides
// the time that stamps log entries. While the node's own clock is off, clock follows
// the median of the cluster instead: the time of a log never goes back, so one wrong
// clock must not set it forward. It is safe for concurrent use.
type Clock struct {
	node Node
	// mono is a monotonic clock with an arbitrary start.
	mono func() time.Duration

	// jumped wakes run after the node's clock was set.
	jumped signal.Wake

	mu sync.Mutex // guards the fields below
	// known is set by the first measurement, even if no peer answered.
	known bool
	// alone is set while the node has no peers. Its clock is then the cluster's, also just after it was set.
	alone bool
	// off is true if the last measurement found that the clock cannot be trusted. offset is
	// how far the clock was ahead of the median then. measured is false before the first
	// measurement with a result.
	off      bool
	offset   time.Duration
	measured bool
	// base is the trusted time at the last measurement.
	base reading
	// turn is the index of the next peer to ask. It is used only if there are more than
	// clockPeers peers.
	turn int
}

// New returns the clock of a node. It is not reliable before its first measurement.
func New(node Node) *Clock {
	start := time.Now()
	return &Clock{node: node, mono: func() time.Duration { return time.Since(start) }, jumped: signal.NewWake()}
}

// Now returns the time that stamps entries: that of the node's clock while it agrees
// with its peers, otherwise the trusted time, which follows the median.
func (c *Clock) Now() time.Time {
	now, mono := c.node.Wall(), c.mono()
	c.mu.Lock()
	defer c.mu.Unlock()
	trusted, ok := c.trustedLocked(now, mono)
	if ok {
		return now
	}
	return trusted
}

// trustedLocked returns the trusted time, and whether the node's clock agrees with it. It
// notices at once if the clock was set after the last measurement.
func (c *Clock) trustedLocked(now time.Time, mono time.Duration) (trusted time.Time, ok bool) {
	if c.base.wall.IsZero() || c.alone {
		return now, true
	}
	trusted = c.base.at(mono)
	if c.off {
		return trusted, false
	}
	if d := now.Round(0).Sub(trusted); d > MaxOffset || d < -MaxOffset {
		c.jumped.Set()
		return trusted, false
	}
	return trusted, true
}

// Reliable reports whether this node may propose commands that depend on the time, such as
// timeouts.
func (c *Clock) Reliable() bool {
	now, mono := c.node.Wall(), c.mono()
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.trustedLocked(now, mono)
	return c.known && ok
}

// Agreed returns the node's own time, and whether that is within agreedOffset of the median.
func (c *Clock) Agreed() (time.Time, bool) {
	now, mono := c.node.Wall(), c.mono()
	c.mu.Lock()
	defer c.mu.Unlock()
	trusted, ok := c.trustedLocked(now, mono)
	offset := c.offset + now.Round(0).Sub(trusted) // the clock may have been set since the measurement
	return now, ok && c.measured && offset.Abs() <= agreedOffset
}

// Status returns how far the clock is ahead of the median, or nil before the first
// measurement. alarm states what is wrong with the clock, and is "" if nothing is.
func (c *Clock) Status() (offset *int64, alarm string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.measured {
		n := int64(c.offset)
		offset = &n
	}
	if c.off {
		alarm = c.alarmLocked()
	}
	return offset, alarm
}

func (c *Clock) alarmLocked() string {
	by, direction := c.offset, "ahead of"
	if by < 0 {
		by, direction = -by, "behind"
	}
	return fmt.Sprintf("its clock is %s %s the median of the cluster: as a leader it reports no timeouts, prunes nothing, and ends no acceptances and no seals; set the clock", by.Round(100*time.Millisecond), direction)
}

// Run compares the node's clock with those of its peers at intervals, until ctx ends.
func (c *Clock) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.jumped:
			// Until a measurement succeeds, each use of the clock wakes this loop again, so
			// it pauses between two attempts.
			if signal.Sleep(ctx, clockRetry) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
		if c.Measure(ctx) {
			timer.Reset(clockEvery)
		} else {
			timer.Reset(clockRetry)
		}
	}
}

// nextPeers lists the peers that the next measurement asks.
func (c *Clock) nextPeers() (list []string, known bool) {
	all, known := c.node.Peers()
	if len(all) <= clockPeers {
		return all, known
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for range clockPeers {
		list = append(list, all[c.turn%len(all)])
		c.turn++
	}
	return list, known
}

// MeasureOnce is Measure, unless a measurement has had a result. A node that has just started calls it when it is elected: its
// peers respond by then, and a single entry with the time of a wrong clock would set the log forward for good.
func (c *Clock) MeasureOnce(ctx context.Context) {
	c.mu.Lock()
	measured := c.measured
	c.mu.Unlock()
	if !measured {
		c.Measure(ctx)
	}
}

// Measure asks peers for their time and applies the result. It returns true if a peer
// answered, or if the node has no peers.
func (c *Clock) Measure(ctx context.Context) bool {
	peers, known := c.nextPeers()
	if !known {
		return false
	}
	c.mu.Lock()
	c.alone = len(peers) == 0
	c.mu.Unlock()
	answers := c.ask(ctx, peers)
	if ctx.Err() != nil {
		return false
	}
	// The node's clock may be set at any moment, so the whole measurement refers to one reading of it.
	own := reading{wall: c.node.Wall().Round(0), mono: c.mono()}
	list := []time.Duration{0} // 0 stands for the node's own clock
	for _, answer := range answers {
		list = append(list, answer.at(own.mono).Sub(own.wall))
	}
	asked := len(peers) == 0 || len(answers) > 0
	median, early := medianAhead(list)
	c.applyMeasurement(own, -median, early, asked)
	return asked
}

// reading is what a clock showed when this node's monotonic clock stood at mono.
type reading struct {
	wall time.Time
	mono time.Duration
}

// at returns what the clock shows at another moment, unless it is set.
func (r reading) at(mono time.Duration) time.Time { return r.wall.Add(mono - r.mono) }

// ask returns the readings of the peers that answer in time.
func (c *Clock) ask(ctx context.Context, peers []string) []reading {
	call, cancel := context.WithTimeout(ctx, clockPatience)
	defer cancel()
	answers := make([]reading, len(peers))
	var all sync.WaitGroup
	for i, peer := range peers {
		all.Go(func() {
			sent := c.mono()
			there, err := c.node.Ask(call, peer)
			if took := c.mono() - sent; err == nil && took <= clockPatience {
				// The peer read its clock some time between the request and the answer:
				// assume the middle.
				answers[i] = reading{wall: there, mono: sent + took/2}
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(answers, func(r reading) bool { return r.wall.IsZero() })
}

// medianAhead returns the median of list, which has how far each clock is ahead of the
// node's own. The node's own clock is in the list too, as 0.
//
// If two clocks are in the middle, median is the one farther away from the node's own clock:
// no node can tell which of the two is wrong, so each node assumes the greater difference.
// early is the earlier of the two clocks. It is safer for the time of a log, which never goes
// back: a time that was set too far forward cannot be corrected, while a time that stands
// still continues once it is known which clock is right.
func medianAhead(list []time.Duration) (median, early time.Duration) {
	slices.Sort(list)
	low, high := list[(len(list)-1)/2], list[len(list)/2]
	if low.Abs() > high.Abs() {
		return low, low
	}
	return high, low
}

// applyMeasurement stores a measurement. offset is how far own, the node's clock, is ahead of the median.
// If the clock differs from the median by more than MaxOffset, the trusted time becomes
// the node's clock plus early (see medianAhead). If no peer answered, everything stays as it
// was, except the first time: then the node trusts its own clock, since it has no other.
func (c *Clock) applyMeasurement(own reading, offset, early time.Duration, answered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = true
	if !answered {
		if c.base.wall.IsZero() {
			c.base = own
		}
		return
	}
	was := c.off
	c.offset, c.measured, c.off = offset, true, offset.Abs() > MaxOffset
	c.base = own
	if c.off {
		c.base.wall = own.wall.Add(early)
	}
	switch {
	case c.off && !was:
		c.node.Log.Error("this node's clock is off: until it is corrected, the node proposes no timeouts and no other commands that depend on the time", "alarm", c.alarmLocked(), "ahead_by", offset)
	case was && !c.off:
		c.node.Log.Info("this node's clock agrees with its peers again", "ahead_by", offset)
	}
}
