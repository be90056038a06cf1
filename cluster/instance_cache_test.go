package cluster

import "testing"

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
