package fsm

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestClocksForbidNothingInVersionsThatPredateTheOrder(t *testing.T) {
	const before, order, after = feature.Order - 1, feature.Order, feature.OldClocks
	skewed := []string{"see a pay - n=5 t=13s", "see a ship - t=10s"}
	for name, tt := range map[string]struct {
		// The version is stored at the first level, the instance begins at the second, and takes its steps at the third.
		levels       [3]uint32
		steps        []string
		conformance  string
		orderUnknown bool
	}{
		"before the upgrade":   {[3]uint32{before, before, before}, skewed, "ok", false},
		"level skipped":        {[3]uint32{before, after, after}, skewed, "ok", true},
		"late step":            {[3]uint32{before, after, after}, []string{"see a ship - t=13s", "see a pay - n=5 t=10s"}, "ok", false},
		"wrong in both orders": {[3]uint32{before, after, after}, []string{"see a ship - t=10s", "see a pay - n=5 t=13s"}, "forbidden", false},
		"level not skipped":    {[3]uint32{before, order, after}, skewed, "forbidden", false},
		"new version":          {[3]uint32{after, after, after}, skewed, "forbidden", false},
	} {
		t.Run(name, func(t *testing.T) {
			m := NewShard()
			s := &scenario{T: t, Now: base.Add(time.Minute)}
			for i, line := range append([]string{"apply parcel", "init a parcel:1 t=1s"}, tt.steps...) {
				cmd := timedLine(args{Scenario: s, At: line, Words: strings.Fields(line)}, m)
				entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: tt.levels[min(i, 2)], TimeUnixNano: s.Now.UnixNano(), Commands: []*statev1.Command{cmd}})
				if err != nil {
					t.Fatal(err)
				}
				results, err := m.Apply(uint64(i+1), entry)
				if err != nil || results[0].Err != nil {
					t.Fatalf("%s: %v, %v", line, results, err)
				}
				snapshot := machinetest.Dump(t, m)
				m = NewShard()
				if err := m.Restore(bytes.NewReader(snapshot)); err != nil {
					t.Fatal(err)
				}
			}
			v, _ := m.Instance(args{Scenario: s, Words: []string{"a"}}.Key(0))
			if string(v.Conformance) != tt.conformance || v.OrderUnknown != tt.orderUnknown {
				t.Errorf("the instance is %s, and order unknown is %t", v.Conformance, v.OrderUnknown)
			}
		})
	}
}
