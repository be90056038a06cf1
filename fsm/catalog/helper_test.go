package catalog

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	still = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	not   = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT

	learning = typesv1.ModelMode_MODEL_MODE_LEARNING
	sealing  = typesv1.ModelMode_MODEL_MODE_SEALING
	sealed   = typesv1.ModelMode_MODEL_MODE_SEALED
)

var (
	base     = machinetest.Base
	orderKey = machinetest.OrderKey
	payStep  = machinetest.PayStep
	key1     = machinetest.Key1
)

type (
	log      = machinetest.EntryLog
	scenario = machinetest.Scenario
	args     = machinetest.Args
)

// newFormed returns the catalog of a cluster with one node and the order specification.
func newFormed(t testing.TB, shards uint32) (*log, *Catalog) {
	t.Helper()
	c := New()
	l := machinetest.NewEntryLog(t, c)
	machinetest.FormCluster(l, shards)
	return l, c
}

// describe returns everything in a result as text.
func describe(r machine.Result) string {
	if v, ok := r.Value.(*Result); ok && r.Err == nil {
		return fmt.Sprintf("version %d, changed=%t, added %d, index %d", v.Version, v.Changed, v.Added, v.Index)
	}
	return machinetest.Describe(r)
}

func ptr[T any](v T) *T { return &v }
