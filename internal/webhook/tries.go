package webhook

import (
	"errors"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// firstBackoff and maxBackoff bound the pause after a failure. maxPause bounds the one that a receiver asks for.
	firstBackoff, maxBackoff = time.Second, 5 * time.Minute
	maxPause                 = time.Hour
)

// tries decides which message is sent next, and when. A receiver that does not work is left alone for a while; a message
// that a working receiver refuses does not hold up the others.
type tries struct {
	failures int // since the receiver accepted a message
	until    time.Time
	refused  map[uint64]*refusedMessage
}

type refusedMessage struct {
	failures int
	until    time.Time
}

func newTries() tries { return tries{refused: map[uint64]*refusedMessage{}} }

// backoff returns the pause after a number of failures in a row.
func backoff(failures int) time.Duration {
	pause := firstBackoff
	for range failures - 1 {
		if pause = 2 * pause; pause >= maxBackoff {
			return maxBackoff
		}
	}
	return pause
}

// next returns the topic with the message to send now, nil if there is none. waiting has the oldest message first.
func (t *tries) next(waiting []*statev1.Topic, now time.Time) *statev1.Topic {
	if now.Before(t.until) {
		return nil
	}
	for _, topic := range waiting {
		if r := t.refused[topic.GetMessage().GetNumber()]; r == nil || !now.Before(r.until) {
			return topic
		}
	}
	return nil
}

// accepted notes a success. It reports whether the receiver had failed before.
func (t *tries) accepted(number uint64) (again bool) {
	again = t.failures > 0
	t.failures = 0
	delete(t.refused, number)
	return again
}

// failed notes a failure. It reports whether it is the first one in a row.
func (t *tries) failed(number uint64, now time.Time, err error) (first bool) {
	var f *failure
	if !errors.As(err, &f) {
		f = &failure{}
	}
	if f.message {
		r := t.refused[number]
		if r == nil {
			r = &refusedMessage{}
			t.refused[number] = r
		}
		r.failures++
		r.until = now.Add(max(backoff(r.failures), f.wait))
		return r.failures == 1
	}
	t.failures++
	t.until = now.Add(max(backoff(t.failures), f.wait))
	return t.failures == 1
}

// ofMessageAlone returns a failure that delays no other message.
func ofMessageAlone(err error) error {
	alone := &failure{text: err.Error(), message: true}
	if f, ok := errors.AsType[*failure](err); ok {
		alone.wait = f.wait
	}
	return alone
}
