package reports

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Rewrite passes a copy of each report about a wanted identifier to change, and keeps the copy in its place. change must
// leave id, time and kind as they are.
func (l *Log) Rewrite(wanted func(id string) bool, change func(*statev1.ReportRecord)) {
	for _, tree := range l.kept {
		for _, e := range tree.Items() {
			if wanted(e.instance()) {
				r := proto.CloneOf(e.report()) // a source shares parts of its report
				change(r)
				tree.Set(encode(r))
			}
		}
	}
}

// instance returns the identifier that a report is about. Decoding all reports would hold up the shard.
func (e entry) instance() string {
	if e.source != nil {
		return e.source.Record().GetStep().GetKey().GetId()
	}
	const step, key, id = 4, 1, 2
	return string(field(field(field([]byte(e.raw), step), key), id))
}

// field returns a string or message in a well-formed message, nil if it is absent.
func field(message []byte, want protowire.Number) []byte {
	for len(message) > 0 {
		number, _, size := protowire.ConsumeField(message)
		if number == want {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			return value
		}
		message = message[size:]
	}
	return nil
}
