package frames

import (
	"errors"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/codec"
)

// messageBytes is the size from which a message gets no further frames.
const messageBytes = 256 << 10

// ErrTooLarge is returned for a frame that no message can carry.
var ErrTooLarge = errors.New("the message is too large")

// Outbox collects frames for the goroutine that sends them. The frames that arrive while it is
// sending leave together, in one message. NewOutbox creates an Outbox, which is safe for concurrent
// use.
type Outbox struct {
	// Ready is set when frames were added to an empty outbox.
	Ready signal.Wake
	// Shrunk is set when Backlog has fallen.
	Shrunk signal.Wake
	// limit bounds the size of a message.
	limit int

	mu sync.Mutex // guards the fields below
	// full has the messages that get no further frames, the oldest first.
	full [][]byte
	data []byte // nil while there are no frames
	// backlog is the size of the messages in full. It may be read without mu.
	backlog atomic.Int64
}

// NewOutbox returns an empty outbox. Its messages have at most limit bytes.
func NewOutbox(limit int) *Outbox {
	return &Outbox{Ready: signal.NewWake(), Shrunk: signal.NewWake(), limit: limit}
}

// Backlog returns the bytes of the messages that wait, without the newest message.
func (o *Outbox) Backlog() int64 { return o.backlog.Load() }

// Add appends a frame. The function body appends its message, which goes into the given field.
func (o *Outbox) Add(tag uint64, field protowire.Number, body func([]byte) ([]byte, error)) error {
	return o.AddFrame(Frame{Tag: tag, Field: field}, body)
}

// AddFrame is Add with all fields of a frame. The function body takes the place of its Message.
func (o *Outbox) AddFrame(head Frame, body func([]byte) ([]byte, error)) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.addLocked(head, body)
}

func (o *Outbox) addLocked(head Frame, body func([]byte) ([]byte, error)) error {
	o.data = roomy(o.data)
	data := o.data
	if data == nil {
		data = Buffer()
	}
	start := len(data)
	data, err := appendFrame(data, head, body)
	switch {
	case err != nil:
		return err
	case len(data)-start > o.limit:
		return ErrTooLarge
	case start > 0 && len(data) > min(messageBytes, o.limit):
		o.full = append(o.full, data[:start:start])
		o.backlog.Add(int64(start))
		data = append(Buffer(), data[start:]...)
	}
	if o.data == nil {
		o.Ready.Set()
	}
	o.data = data
	return nil
}

// Adder appends a frame with a message.
type Adder func(tag uint64, field protowire.Number, m proto.Message) error

// Together appends the frames that f adds. None of them leaves before f has returned.
func (o *Outbox) Together(f func(Adder)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f(func(tag uint64, field protowire.Number, m proto.Message) error {
		return o.addLocked(Frame{Tag: tag, Field: field}, func(b []byte) ([]byte, error) { return codec.Append(b, m) })
	})
}

// Take removes the oldest frames and returns them as a message, nil if there are none. The caller
// must call Take until it returns nil.
func (o *Outbox) Take() *Raw {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.full) > 0 {
		m := &Raw{Data: o.full[0]}
		o.full = o.full[1:]
		o.backlog.Add(-int64(len(m.Data)))
		o.Shrunk.Set()
		return m
	}
	if o.data == nil {
		return nil
	}
	m := &Raw{Data: o.data}
	o.data = nil
	return m
}
