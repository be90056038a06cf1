package kafka

import (
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

func (c *consumer) Reached(at time.Time, _ bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reached = at
}

// The copies share a watermark, so none may move it while another has unread records.
func TestTheWatermarkWaitsForEveryCopy(t *testing.T) {
	b := newBroker(t, 2)
	quick, stuck := consume(t, b.config()), prepare(t).spexAway(100).start(b.config(), source.Options{})
	eventually(t, "each copy has a partition", func() bool {
		g := b.GroupInfo("spex-test")
		return g != nil && g.State == "Stable" && len(g.Members) == 2 && g.Members[0].NumAssigned() == 1 && g.Members[1].NumAssigned() == 1
	})
	quick.await("empty topics are read", func() bool { return !quick.reached.IsZero() })
	b.produce(append(jobs(0, 2), jobs(1, 2)...)...)
	produced := time.Now()
	b.awaitCommitted(2)
	quick.awaitChecks()
	quick.await("its look", func() bool {
		if quick.reached.After(produced) {
			t.Error("the watermark has passed records that are not stored")
		}
		return true
	})
	stuck.awaitRecords(2)
	stuck.spexBack()
	quick.await("all is read", func() bool { return quick.reached.After(produced) })
}
