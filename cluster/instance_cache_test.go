package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestDivideCache(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct{ configured, memory, blocks, records int64 }{
		{0, 0, 256 * mib, 512 * mib / 3},
		{0, 64 << 30, 256 * mib, 512 * mib / 3},
		{0, 288 * mib, 24 * mib, 16 * mib},
		{6 << 30, 64 << 30, 3 << 30, 2 << 30},
		{3000, 0, mib, 1000},
	} {
		if blocks, records := divideCache(tt.configured, uint64(tt.memory)); blocks != tt.blocks || records != tt.records {
			t.Errorf("%+v: got %d and %d", tt, blocks, records)
		}
	}
}

func TestAShardThatCannotWriteIsAnAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, dir := pebblekv.NewShared(pebblekv.Options{}), filepath.Join(t.TempDir(), "state")
		defer stores.Close()
		m, err := diskstate.Open(diskstate.Options{Stores: stores, Dir: dir, CacheBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close(t.Context())
		entry, _ := proto.Marshal(&statev1.Entry{FeatureLevel: 1, Commands: []*statev1.Command{{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{Term: 1}}}}})
		_, err = m.Apply(1, entry)
		if err := errors.Join(err, os.WriteFile(dir, nil, 0o600)); err != nil { // a file is in the way
			t.Fatal(err)
		}
		alarms := func() string {
			_ = m.Checkpoint(t.Context())
			synctest.Wait()
			return strings.Join(storageAlarms(map[uint32]*diskstate.Machine{7: m}, 1024), "\n")
		}
		if got := alarms(); !strings.Contains(got, "shard 7 cannot write") {
			t.Errorf("the alarms are %q", got)
		}
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		if got := alarms(); got != "" {
			t.Errorf("the alarm stays: %q", got)
		}
	})
}
