package machine_test

import (
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
)

func TestErasureReplacesWholeWords(t *testing.T) {
	e := machine.NewEraser(machinetest.EraseCommand(0, "o-1", "erased").GetErase())
	if got, want := e.EraseInText("o-1, o-17, no-1, o-1-b (o-1)"), "(erased), o-17, no-1, o-1-b ((erased))"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
