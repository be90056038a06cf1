package missingstep

import (
	"encoding/binary"
	"slices"
)

// This file remembers in which relay round each step of an instance has come from an outbox. A round is the relay's epoch: a growing
// number that the relay writes into the outbox's table after it has read rows. A database that loses a round, as in a failover, has lost
// the commits of that round's steps, unless their rows are back in the table.
//
// State machines store a RoundLog, so a change of any result raises the feature level.

const (
	// ExactRounds is how many of an instance's newest deliveries a log keeps individually, at least.
	ExactRounds = 64
	// maxOutboxes bounds the outboxes for which a log keeps a summary of older deliveries.
	maxOutboxes = 16
	// maxBytes is the size at which a log is shortened.
	maxBytes = 1536
)

// A Delivery records that a step has come from an outbox. Outbox is a checksum of the name of that source, and Round is the relay round in
// which the step was read.
type Delivery struct {
	Outbox uint32
	Round  uint64
	// Seq is the sequence number of the step. It is 0 in the summary of all older steps of the outbox, whose Round is the highest of
	// theirs.
	Seq uint64
}

// A RoundLog is the encoded list of an instance's deliveries, the oldest first. The zero value is empty. If pay came in round 7 and ship in
// round 9, and the database then loses round 9, the log shows that only ship is undone.
type RoundLog string

// RoundLogOf encodes a list of deliveries as a log.
func RoundLogOf(list []Delivery) RoundLog {
	var b []byte
	for _, d := range list {
		b = d.appendTo(b)
	}
	return RoundLog(b)
}

func (d Delivery) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, d.Outbox)
	b = binary.AppendUvarint(b, d.Round)
	return binary.AppendUvarint(b, d.Seq)
}

// All returns the deliveries, as far as they are well-formed.
func (l RoundLog) All() (list []Delivery) {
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
func (l RoundLog) With(d Delivery) RoundLog {
	if len(l) >= maxBytes {
		l = l.shortened()
	}
	return l + RoundLog(d.appendTo(make([]byte, 0, 24)))
}

// shortened returns the log with its newest ExactRounds deliveries, and before them one summary of the older deliveries for each outbox.
func (l RoundLog) shortened() RoundLog {
	all := l.All()
	cut := max(len(all)-ExactRounds, 0)
	var earlier []Delivery
	for _, d := range all[:cut] {
		if i := slices.IndexFunc(earlier, func(e Delivery) bool { return e.Outbox == d.Outbox }); i >= 0 {
			d.Round = max(d.Round, earlier[i].Round)
			earlier = slices.Delete(earlier, i, i+1)
		}
		earlier = append(earlier, Delivery{Outbox: d.Outbox, Round: d.Round})
	}
	return RoundLogOf(earlier[max(len(earlier)-maxOutboxes, 0):]) + RoundLogOf(all[cut:])
}
