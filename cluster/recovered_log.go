package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/storage/notes"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// lossesAtOnce is for how many specifications one log entry lists a loss.
const lossesAtOnce = 256

// recoveryLogger writes into the log of a recovered group what follows from the loss, before the group serves. No other node can
// lead meanwhile. Each command may be repeated, so after a kill it simply begins again.
type recoveryLogger struct {
	node  *Node
	files *store.Group
	// state is nil for the catalog.
	state *diskstate.Machine
}

// proposeFirst applies a command in a group that does not serve yet.
type proposeFirst = func(*statev1.Command) error

// beforeServing is shard.Config.BeforeServing.
func (l recoveryLogger) beforeServing(ctx context.Context, g *shard.Group, propose proposeFirst) error {
	at, err := l.files.UnloggedRecovery()
	if err != nil || at == 0 {
		return err
	}
	switch voters, _ := g.Members(); {
	case len(voters) > 1: // spex recover was interrupted, or the data is from a release that did not record recoveries
	case g.ID() == store.CatalogGroup:
		err = l.logInCatalog(g, at, propose)
	default:
		err = l.logInShard(ctx, g, at, propose)
	}
	if err != nil {
		return fmt.Errorf("record the recovery: %w", err)
	}
	return l.files.RecoveryLogged()
}

func recoverCommand(at int64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_Recover{Recover: &statev1.Recover{Id: at}}}
}

func (l recoveryLogger) logInCatalog(g *shard.Group, at int64, propose proposeFirst) error {
	// This node is the only voter, so an outdated catalog is about to take the oldest level anyway.
	g.SetFeatureLevel(max(l.node.catalog.writeLevel(), feature.Oldest))
	if err := propose(recoverCommand(at)); err != nil {
		return err
	}
	note := &statev1.Note{Name: notes.CatalogRecovered, Value: strconv.AppendInt(nil, at, 10), Erasure: l.node.catalog.machine.Erased().Number}
	return propose(&statev1.Command{Kind: &statev1.Command_KeepNote{KeepNote: note}})
}

func (l recoveryLogger) logInShard(ctx context.Context, g *shard.Group, at int64, propose proposeFirst) error {
	// The shard may have lost a specification, an upgrade or the end of a restore.
	catalog := l.node.catalog
	fresh, cancel := context.WithTimeout(ctx, l.node.cfg.RouteBudget)
	defer cancel()
	if err := catalog.refresh(fresh); err != nil {
		return fmt.Errorf("read the catalog, which may need a recovery too: %w", err)
	}
	if catalog.machine.CheckLoaded() != nil { // the restore compares the shard with its backup
		return nil
	}
	machine := l.state.Shard()
	g.SetFeatureLevel(max(catalog.writeLevel(), machine.Level(), feature.Oldest))
	if restore := catalog.machine.Restored(); restore.GetRevision() > machine.Restored().GetRevision() {
		if err := propose(&statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: restore}}); err != nil {
			return err
		}
	}
	if machine.Restored().GetPhase() == statev1.RestorePhase_RESTORE_PHASE_LOADING {
		return nil
	}
	l.node.log.Info("the shard was recovered: it serves when it has recorded the loss", "shard", g.ID())
	for more := true; more; more = machine.CheckLoaded() != nil {
		if err := propose(recoverCommand(at)); err != nil {
			return err
		}
	}
	for some := range slices.Chunk(lossesOf(catalog.machine, g.ID(), at), lossesAtOnce) {
		if err := propose(&statev1.Command{Kind: &statev1.Command_CountRecords{CountRecords: &statev1.CountRecords{Counts: some}}}); err != nil {
			return err
		}
	}
	return nil
}

// lossesOf counts the recovery of a shard for each specification. Nothing tells which of them had steps in the lost entries.
func lossesOf(catalog *catalog.Catalog, id uint32, at int64) (counts []*statev1.CountedRecords) {
	detail := fmt.Sprintf("Shard %d was recovered at %s, and lacks what only its lost replicas had.", id, time.Unix(0, at).UTC().Format(time.RFC3339))
	for _, namespace := range catalog.Namespaces() {
		for _, v := range catalog.Specs(namespace) {
			counts = append(counts, &statev1.CountedRecords{
				Namespace: namespace, Spec: v.Key.Name, Outcome: int32(ledger.ShardLost), Detail: detail,
				Run: &statev1.RunCount{Run: uint64(at), Count: 1},
			})
		}
	}
	return counts
}
