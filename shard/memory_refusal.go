package shard

import (
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// memoryRefusal is why a group refuses commands for lack of memory.
type memoryRefusal struct {
	why   string
	steps bool
}

// RefuseForMemory makes Propose and ProposeAll refuse commands that begin an instance. The error has the
// reason REASON_MEMORY and the text why. If steps is set, the group also refuses the other commands by which
// clients make its data grow; see RefuseGrowth. If the text is empty, clients may add data again.
func (g *Group) RefuseForMemory(why string, steps bool) {
	if why == "" {
		g.noMemory.Store(nil)
		return
	}
	g.noMemory.Store(&memoryRefusal{why, steps})
}

// NoMemory returns the text of RefuseForMemory. The group cannot tell whether an observation begins an instance, so whoever
// proposes one passes the text on to the machine.
func (g *Group) NoMemory() string {
	if refused := g.noMemory.Load(); refused != nil {
		return refused.why
	}
	return ""
}

// mayBegin returns an error if one of the commands needs memory that the group may not use.
func (g *Group) mayBegin(cmds []*statev1.Command) *refusal.Error {
	refused := g.noMemory.Load()
	if refused == nil {
		return nil
	}
	for _, cmd := range cmds {
		if begins(cmd) || refused.steps && grows(cmd) {
			return g.memoryError(refused)
		}
	}
	return nil
}

func (g *Group) memoryError(r *memoryRefusal) *refusal.Error {
	return g.newError(typesv1.Reason_REASON_MEMORY, true, "%s", r.why)
}

// begins reports whether a command begins an instance.
func begins(cmd *statev1.Command) bool {
	switch cmd.GetKind().(type) {
	case *statev1.Command_InitInstance, *statev1.Command_MockInstance:
		return true
	}
	return false
}
