package catalog

import (
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func FuzzCatalogApply(f *testing.F) {
	f.Add(machinetest.Encode(f, base, machinetest.ChangeModeCommand(orderKey, learning, 0, 0), machinetest.RegisterCommand(&statev1.Node{Id: "n3"})))
	f.Add(machinetest.Encode(f, base, machinetest.ApplySpecCommand("order", machinetest.Inline(f, machinetest.Order())), machinetest.ImportCommand("order", machinetest.Inline(f, &statev1.ModelImport{Learning: true}))))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := New()
		machinetest.FillCatalog(machinetest.NewEntryLog(t, c))
		machinetest.CheckArbitraryEntry(t, c, data)
	})
}
