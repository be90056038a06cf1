package shard

import (
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SyncPrincipal is the principal of the commands that bring a shard up to date with the
// catalog. RefuseGrowth lets these commands pass even if they add data.
const SyncPrincipal = "spex/sync"

// RefuseGrowth makes Propose and ProposeAll refuse the commands by which clients make the
// group's data grow. The error has the reason REASON_DISK_SPACE, and the text that the
// caller passes in the argument why. Commands that the group's own work needs still pass,
// and so do deletions, which let the data shrink. If the text is empty, clients may add
// data again.
func (g *Group) RefuseGrowth(why string) {
	if why == "" {
		g.noGrowth.Store(nil)
		return
	}
	g.noGrowth.Store(&why)
}

// mayGrow returns an error if one of the commands adds data and the group refuses that.
func (g *Group) mayGrow(cmds []*statev1.Command) *refusal.Error {
	why := g.noGrowth.Load()
	if why == nil {
		return nil
	}
	for _, cmd := range cmds {
		if grows(cmd) {
			return g.newError(typesv1.Reason_REASON_DISK_SPACE, true, "%s", *why)
		}
	}
	return nil
}

// grows reports whether a client adds data with the command.
func grows(cmd *statev1.Command) bool {
	switch cmd.GetKind().(type) {
	case *statev1.Command_InitInstance, *statev1.Command_MockInstance, *statev1.Command_MigrateInstances,
		*statev1.Command_ApplySpecification, *statev1.Command_IntroduceSpecification, *statev1.Command_ImportModel:
		return true
	case *statev1.Command_Step:
		return cmd.GetStep().GetObservation().GetMode() != statev1.Observation_MODE_FORGET
	case *statev1.Command_StageChunk:
		return cmd.GetPrincipal() != SyncPrincipal
	}
	return false
}
