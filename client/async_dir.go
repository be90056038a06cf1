package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client/internal/spool"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// open queues the unanswered calls from Async.Dir, if the new queue has a directory. Before it sends any, it tells
// loaded whether some continue what a cluster has stored.
func (q *asyncQueue) open(logger *slog.Logger, loaded func(continues bool)) error {
	if q.opts.Dir == "" {
		return nil
	}
	if q.opts.MaxDirBytes < MinDirBytes {
		return fmt.Errorf("client: Async.MaxDirBytes is %d: give at least %d", q.opts.MaxDirBytes, MinDirBytes)
	}
	s, entries, err := spool.Open(spool.Needs{Dir: q.opts.Dir, MaxBytes: q.opts.MaxDirBytes, Logger: logger, Full: ErrFull, Closed: ErrClosed})
	if err != nil {
		return err
	}
	for _, why := range s.Unreadable() {
		q.alarm.Error("spex: a file of waiting steps cannot be read, and is skipped; make it readable and restart the program to send its steps", "error", why)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.spool = s
	q.count.UnreadableFiles = len(s.Unreadable())
	q.refused = &refusedFile{dir: q.opts.Dir, max: q.opts.MaxRefusedBytes, logger: q.alarm, turn: make(chan struct{}, 1)}
	var first []*asyncChain
	continues := false
	for _, e := range entries {
		sc, err := decodeCall(e.Data)
		if err != nil {
			logger.Error("the client cannot read a stored asynchronous call and skips it", "dir", q.opts.Dir, "error", err)
			s.Done(e)
			continue
		}
		continues = continues || sc.pinned || sc.step != nil && q.chains[sc.key()] == nil
		if chain := q.putLocked(sc.key(), &asyncCall{entry: e, begins: sc.isBeginning()}); chain != nil {
			first = append(first, chain)
		}
	}
	if len(entries) > 0 {
		q.outage.noteFailure()
	}
	loaded(continues)
	for _, chain := range first {
		go q.work(chain, true)
	}
	return nil
}

// The first byte of a stored call is its kind.
const (
	storedInit = 'i'
	// storedPinned is an Init for which the manager chose the version of the specification.
	storedPinned = 'p'
	storedStep   = 's'
)

// encode returns the stored form of a call: its kind, its wait for a verdict (0 for none, else
// the limit in nanoseconds plus 1), and the request. If the event time is unchecked, the number ends with a needless byte 0,
// which earlier releases pass over.
func (c stepCall) encode() ([]byte, error) {
	b := append(make([]byte, 0, 160), storedStep)
	if c.pinned {
		b[0] = storedPinned
	} else if c.init != nil {
		b[0] = storedInit
	}
	n := uint64(0)
	if c.wait.on {
		n = uint64(max(0, c.wait.max)) + 1
	}
	b = binary.AppendUvarint(b, n)
	if !c.unchecked.IsZero() && len(b) <= binary.MaxVarintLen64 {
		b[len(b)-1] |= 0x80
		b = append(b, 0)
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(b, c.request())
	if err != nil {
		return nil, unsendable(err)
	}
	return b, nil
}

// decodeCall is the inverse of encode.
func decodeCall(b []byte) (c stepCall, err error) {
	if len(b) < 2 {
		return c, errors.New("client: a stored call is damaged: it is too short")
	}
	n, size := binary.Uvarint(b[1:])
	if size <= 0 {
		return c, errors.New("client: a stored call is damaged: its setting for WithVerdictWait cannot be read")
	}
	if n > 0 {
		c.wait = verdictWait{true, time.Duration(n - 1)}
	}
	switch b[0] {
	case storedInit, storedPinned:
		c.init, c.pinned = &spexv1.InitInstanceRequest{}, b[0] == storedPinned
	case storedStep:
		c.step = &spexv1.TransitionRequest{}
	default:
		return c, fmt.Errorf("client: a stored call is of the unknown kind %q", b[0])
	}
	err = proto.Unmarshal(b[1+size:], c.request())
	if size > 1 && b[size] == 0 {
		c.unchecked = c.request().GetEventTime().AsTime()
	}
	return c, err
}

// whole returns the call with its request. If the call is stored in a directory, whole decodes it.
func (c *asyncCall) whole() stepCall {
	if c.entry == nil {
		return *c.call
	}
	sc, _ := decodeCall(c.entry.Data) // add has encoded the call, or open has decoded it
	return sc
}

// keepRefused puts a call into the file of refused steps, if the queue has a directory.
func (q *asyncQueue) keepRefused(chain *asyncChain, why *Error) error {
	if q.refused == nil {
		return nil
	}
	line := refusedLine{Time: time.Now().UTC(), ID: chain.key.id, Reason: why.Reason.String(), Message: why.Message, Call: chain.first.entry.Data}
	if err := q.refused.add(line); err != nil {
		return fmt.Errorf("client: a refused step cannot be written to its file: %w", err)
	}
	return nil
}
