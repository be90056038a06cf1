// Package rounds remembers in which rounds of their relays the steps of an instance have come from outboxes. A database that loses a
// round has lost the commits of its steps, unless their rows are back in the table. State machines store a Log, so a change of any result
// raises the feature level.
package rounds

import (
	"encoding/binary"
	"slices"
)

const (
	// Exact is how many of the last steps a log tells apart, at least.
	Exact = 64
	// maxOutboxes bounds the outboxes whose earlier steps a log remembers.
	maxOutboxes = 16
	// maxBytes is the size at which a log is shortened.
	maxBytes = 1536
)

// A Delivery is a step that has come from an outbox. Outbox and Round are those of typesv1.Reading.
type Delivery struct {
	Outbox uint32
	Round  uint64
	// Seq is 0 for all earlier steps of the outbox. Round is then their last one.
	Seq uint64
}

// A Log has the deliveries of an instance, the oldest first. The zero value is empty.
type Log string

// Of returns the log with some deliveries.
func Of(list []Delivery) Log {
	var b []byte
	for _, d := range list {
		b = d.appendTo(b)
	}
	return Log(b)
}

func (d Delivery) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, d.Outbox)
	b = binary.AppendUvarint(b, d.Round)
	return binary.AppendUvarint(b, d.Seq)
}

// All returns the deliveries, as far as they are well-formed.
func (l Log) All() (list []Delivery) {
	for b := []byte(l); len(b) > 4; {
		round, n := binary.Uvarint(b[4:])
		seq, m := binary.Uvarint(b[4+max(n, 0):])
		if n <= 0 || m <= 0 {
			break
		}
		list = append(list, Delivery{binary.BigEndian.Uint32(b), round, seq})
		b = b[4+n+m:]
	}
	return list
}

// With returns the log with one more delivery.
func (l Log) With(d Delivery) Log {
	if len(l) >= maxBytes {
		l = l.shortened()
	}
	return l + Log(d.appendTo(make([]byte, 0, 24)))
}

// shortened returns the log with one delivery for the earlier steps of each outbox.
func (l Log) shortened() Log {
	all := l.All()
	cut := max(len(all)-Exact, 0)
	var earlier []Delivery
	for _, d := range all[:cut] {
		if i := slices.IndexFunc(earlier, func(e Delivery) bool { return e.Outbox == d.Outbox }); i >= 0 {
			d.Round = max(d.Round, earlier[i].Round)
			earlier = slices.Delete(earlier, i, i+1)
		}
		earlier = append(earlier, Delivery{Outbox: d.Outbox, Round: d.Round})
	}
	return Of(earlier[max(len(earlier)-maxOutboxes, 0):]) + Of(all[cut:])
}
