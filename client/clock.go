package client

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// clockEvery is how often a client with steps compares its clock with the cluster's.
	clockEvery = time.Minute
	// clockSlack is by how much the clock may be set, or a correction be off, before that has an effect.
	clockSlack = 250 * time.Millisecond
)

// ownClock corrects the event times that come from the clock of this machine, if that is wrong. It is safe for concurrent use.
//
// A node that sees one request cannot tell a clock that is behind from a request that was slow. The client can: the node has read its
// clock between the request and the response. So the client corrects its times itself, and all by the same amount, which keeps their order.
type ownClock struct {
	// now reads the clock of the machine.
	now   func() time.Time
	alarm *slog.Logger
	last  atomic.Pointer[comparison]
	// turn has an element while a comparison is under way.
	turn chan struct{}
}

// comparison is the result of comparing the clock with the cluster's.
type comparison struct {
	// correction must be added to the clock. It is 0 unless the clock is certainly wrong.
	correction time.Duration
	// wall is what the clock showed, and at the same moment by a clock that nobody sets.
	wall, at time.Time
	// claimed is set once a step has been chosen to bring about the next comparison.
	claimed atomic.Bool
}

func newOwnClock(now func() time.Time, alarm *slog.Logger) *ownClock {
	return &ownClock{now: now, alarm: alarm, turn: make(chan struct{}, 1)}
}

// fromOwnClock reports whether a time was read from the clock of this process: only such a time has a monotonic reading.
func fromOwnClock(t time.Time) bool { return t != t.Round(0) }

// current returns the last comparison, or nil if there is none or the clock was set since. old is set if another one is due.
func (c *ownClock) current() (last *comparison, old bool) {
	last = c.last.Load()
	if last == nil {
		return nil, true
	}
	age := time.Since(last.at)
	if (c.now().Round(0).Sub(last.wall) - age).Abs() > clockSlack {
		return nil, true
	}
	return last, age >= clockEvery
}

// settle corrects the time of a new call if the correction is known, so that it stays right however long the call waits. Otherwise
// the flight of the call corrects it. A nil clock is that of the engine, and is right.
func (c *ownClock) settle(sc *stepCall) {
	if sc.unchecked.IsZero() {
		return
	}
	if c == nil {
		sc.unchecked = time.Time{}
		return
	}
	last, old := c.current()
	if last == nil || old && last.claimed.CompareAndSwap(false, true) {
		return
	}
	if last.correction != 0 {
		sc.setEventTime(sc.unchecked.Add(last.correction))
	}
	sc.unchecked = time.Time{}
}

// correctAtOnce corrects the time of a call that is about to be sent. It returns false if the clocks must be compared first.
func (c *ownClock) correctAtOnce(sc stepCall) bool {
	if sc.unchecked.IsZero() {
		return true
	}
	last, old := c.current()
	if !old {
		sc.setEventTime(sc.unchecked.Add(last.correction))
	}
	return !old
}

// correct corrects the time of a call that is about to be sent to ep. Concurrent callers share one comparison. It fails only if the
// node does not respond.
func (c *ownClock) correct(ctx context.Context, ep *endpoint, sc stepCall) error {
	if c.correctAtOnce(sc) {
		return nil
	}
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	if c.correctAtOnce(sc) {
		return nil
	}
	next, err := c.compare(ctx, ep)
	if err != nil {
		return err
	}
	before := c.last.Swap(next)
	sc.setEventTime(sc.unchecked.Add(next.correction))
	if next.correction != 0 && (before == nil || (next.correction-before.correction).Abs() > protocol.WrongClock) {
		c.alarm.Warn("spex: the clock of this machine is "+protocol.ClockError(next.correction)+". The client corrects the event times that it takes from the clock: set the clock",
			"node", ep.address)
		// The operators of the cluster may never see this program's log.
		named := metadata.AppendToOutgoingContext(ctx, protocol.CorrectionHeader, next.correction.String())
		_, _ = spexv1.NewClusterServiceClient(ep.conn).GetVersion(named, &spexv1.GetVersionRequest{})
	}
	return nil
}

// compare asks a node for the time of the cluster. If the node does not tell it, the correction stays.
func (c *ownClock) compare(ctx context.Context, ep *endpoint) (*comparison, error) {
	var header metadata.MD
	sent := time.Now()
	_, err := spexv1.NewClusterServiceClient(ep.conn).GetVersion(ctx, &spexv1.GetVersionRequest{}, grpc.Header(&header))
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return nil, err
	}
	next := &comparison{wall: c.now().Round(0), at: time.Now()}
	if last, _ := c.current(); last != nil {
		next.correction = last.correction
	}
	for _, text := range header.Get(protocol.TimeHeader) {
		if there, err := time.Parse(time.RFC3339Nano, text); err == nil {
			least := there.Sub(next.wall)
			next.correction = chooseCorrection(next.correction, least, least+next.at.Sub(sent))
		}
	}
	return next, nil
}

// chooseCorrection returns the correction for a clock whose true one lies between least and most. It keeps the present one while that may be
// right, so that a slow response changes nothing.
func chooseCorrection(present, least, most time.Duration) time.Duration {
	mayBeRight := least <= protocol.WrongClock && most >= -protocol.WrongClock
	switch {
	case present != 0 && least-clockSlack <= present && present <= most+clockSlack:
		return present
	case mayBeRight:
		return 0
	}
	return least + (most-least)/2
}
