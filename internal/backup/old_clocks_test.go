package backup

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestRestoresKnowWhichVersionsPredateTheOrder(t *testing.T) {
	for _, tt := range []struct {
		// levels has a cluster for each backup and restore in a row.
		levels []uint32
		// inUse gives the version an instance before the first backup.
		inUse, orderUnknown bool
	}{
		{[]uint32{feature.Order - 1, feature.Oldest}, true, true},
		{[]uint32{feature.Order - 1, feature.Oldest, feature.Oldest}, false, true},
		{[]uint32{feature.Order, feature.Oldest}, true, false},
	} {
		c := machinesOfLevel(t, 1, start, tt.levels[0])
		spec := c.introduce("order", true)
		if tt.inUse {
			c.begin(spec, "first", "r")
		}
		for _, level := range tt.levels[1:] {
			dir, next := Dir(t.TempDir()), machinesOfLevel(t, 1, start, level)
			mustRestore(t, next, dir, take(t, c, dir), RestoreOptions{})
			c = next
		}
		c.begin(spec, "skewed", "r")
		c.now = start.Add(time.Minute)
		for _, step := range []*statev1.Step{
			{Key: keyOf("skewed"), Action: "go", ToState: "b", EventTime: start.Add(33 * time.Second).UnixNano()},
			{Key: keyOf("skewed"), Action: "back", ToState: "a", EventTime: start.Add(30 * time.Second).UnixNano()},
		} {
			c.must(1, &statev1.Command{Kind: &statev1.Command_Step{Step: step}})
		}
		v, _ := c.shards[0].Instance(machine.Key{Namespace: "default", ID: "skewed"})
		if v.OrderUnknown != tt.orderUnknown {
			t.Errorf("after the levels %v, the instance is %s, and order unknown is %t", tt.levels, v.Conformance, v.OrderUnknown)
		}
	}
}
