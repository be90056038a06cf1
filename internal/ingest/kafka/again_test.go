package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/spexio/spex/internal/ingest/source"
)

// into is a destination that has one standing for all other names.
type into struct {
	name   string
	others source.Standing
}

func (d into) String() string { return d.name }

func (d into) Since(earlier string) source.Standing {
	if earlier == d.name {
		return source.Same
	}
	return d.others
}

func TestTopicIsReadAgainForAClusterThatLacksIt(t *testing.T) {
	b := newBroker(t, 1)
	end := int64(0)
	run := func(d source.Destination, gaps int, offsets ...uint64) {
		t.Helper()
		b.produce(jobs(0, 1)...)
		end++
		c := prepare(t).start(b.config(), source.Options{Destination: d})
		c.awaitOffsets(offsets...)
		b.awaitCommitted(end)
		c.awaitStatus(source.Status{Gaps: gaps})
		c.stop()
	}
	run(nil, 0, 0) // it commits as 5a22e39 does
	run(into{"first", source.Same}, 0, 1)
	run(into{"restored", source.Behind}, 0, 0, 1, 2)
	run(into{"restored", source.Behind}, 0, 3)
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "jobs", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 3}}}}
	_, err := req.RequestWith(t.Context(), b.client())
	must(t, err)
	run(into{"again", source.Again}, 0, 3, 4)
	run(into{"recovered", source.Behind}, 1, 3, 4, 5)
}
