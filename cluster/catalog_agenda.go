package cluster

import (
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// agenda follows the changes of the catalog that may give work to a leader. Sources and notifications write their progress every
// second, which gives none, and to look for work means to go through all specifications. It is safe for concurrent use.
type agenda struct {
	machine *catalog.Catalog
	// changes fires after each such change, and count counts them.
	changes signal.Broadcast
	count   atomic.Uint64

	mu sync.Mutex // guards the fields below
	// list has the models as they were at the revision listed, or later.
	list   []catalog.ModelStatus
	listed uint64
}

// applied notes an entry that the catalog has applied.
func (a *agenda) applied(data []byte) {
	entry := &statev1.Entry{}
	err := proto.Unmarshal(data, entry)
	if err != nil || slices.ContainsFunc(entry.GetCommands(), mayGiveWork) {
		a.advance()
	}
}

// mayGiveWork names the exceptions, so that no leader misses a new kind of command.
func mayGiveWork(cmd *statev1.Command) bool {
	switch cmd.GetKind().(type) {
	case *statev1.Command_SetWatermarks, *statev1.Command_SetMemo, *statev1.Command_KeepNote:
		return false
	}
	return true
}

// advance begins a new revision.
func (a *agenda) advance() {
	a.count.Add(1)
	a.changes.Fire()
}

// revision is never 0. Read it before the catalog, so that a change in between leads to another round.
func (a *agenda) revision() uint64 { return a.count.Load() + 1 }

// models returns the models of the catalog. All leaders on the node share the list, and must not change it.
func (a *agenda) models() []catalog.ModelStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	if revision := a.revision(); a.listed != revision {
		a.list = a.machine.Models()
		a.listed = revision
	}
	return a.list
}

// retiring reports whether any version is being retired.
func (a *agenda) retiring() bool {
	return slices.ContainsFunc(a.models(), func(m catalog.ModelStatus) bool { return m.Retiring })
}
