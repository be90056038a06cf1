package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/failpoint"
	"github.com/spexio/spex/internal/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

const (
	// syncPause is the pause between two rounds, so that a busy shard does not send a separate
	// report for every learned step.
	syncPause = 50 * time.Millisecond
	// maxReportBytes keeps a report well below the size limit of an entry of the catalog.
	maxReportBytes = 128 << 10
	// syncBatch bounds the commands, such as changes of modes, that are proposed together.
	syncBatch = 256
	// payloadBudgets is how many route budgets a large payload may take.
	payloadBudgets = 6
)

// syncLoop keeps the shard and the catalog in step while this node leads the shard: it
// compares their states and removes the differences.
func (r *replica) syncLoop(ctx context.Context) {
	for idle := false; ; {
		changed := r.node.catalog.changes.Changed()
		more, err := r.syncOnce(ctx)
		if err != nil && ctx.Err() == nil {
			r.log.Info("could not bring the shard and the catalog in step yet; the node tries again", "error", err)
		}
		if ctx.Err() != nil {
			return
		}
		if !idle && sleep(ctx, syncPause) != nil {
			return
		}
		idle = false
		if more && err == nil {
			continue
		}
		select {
		case <-changed:
		case <-r.syncWake:
		case <-time.After(signal.UntilNext(time.Second)):
			r.inStep.Store(0)
			idle = true
		case <-ctx.Done():
			return
		}
	}
}

// syncOnce does one round of syncLoop. more reports that items are left in the outbox. A
// model that cannot be updated does not hold up the others.
func (r *replica) syncOnce(ctx context.Context) (more bool, err error) {
	if loading, err := r.followRestore(ctx); loading {
		return false, err
	}
	if err := r.followSplits(ctx); err != nil {
		return false, err
	}
	if err := r.followErasures(ctx); err != nil {
		return false, err
	}
	more, err = r.sendOutbox(ctx)
	if err != nil {
		return false, err
	}
	// Some acknowledgements must wait until the outbox has been sent. Sending its items
	// changes the catalog, so the check below does not skip these acknowledgements.
	at := r.node.catalog.machine.Applied()
	if r.inStep.Load() == at {
		return more, nil
	}
	models := r.node.catalog.machine.Models()
	err = errors.Join(r.followCatalog(ctx, models), r.acknowledge(ctx, models), r.dropRetired(ctx, models))
	if err == nil && !more {
		r.inStep.Store(at)
	}
	return more, err
}

// sendOutbox sends the oldest items of the outbox to the catalog. The items stay in the
// outbox until the shard has logged that the catalog has them. more reports that there are
// further items to send.
func (r *replica) sendOutbox(ctx context.Context) (more bool, err error) {
	report := &statev1.ReportShard{Shard: r.id, Erasure: r.machine.Erased().Number}
	size := 0
	items := r.machine.Outbox(1000)
	for _, item := range items {
		if size += proto.Size(item); size > maxReportBytes && len(report.Items) > 0 {
			break
		}
		report.Items = append(report.Items, item)
	}
	if len(report.Items) == 0 {
		return false, nil
	}
	if err := r.reportToCatalog(ctx, report); err != nil {
		return false, err
	}
	failpoint.Hit("cluster/outbox-before-acknowledge")
	through := report.Items[len(report.Items)-1].GetId()
	err = r.propose(ctx, []*statev1.Command{{Principal: shard.SyncPrincipal, Kind: &statev1.Command_AcknowledgeOutbox{AcknowledgeOutbox: &statev1.AcknowledgeOutbox{Through: through}}}})
	return len(report.Items) < len(items) || len(items) == 1000, err
}

// followCatalog brings the shard up to date with the catalog: its settings, and the
// versions and modes of its models.
func (r *replica) followCatalog(ctx context.Context, models []fsm.ModelStatus) error {
	var errs []error
	var modes []*statev1.Command
	if cluster := r.node.catalog.machine.Cluster(); cluster.ID != "" && !r.machine.Follows(cluster.Settings) {
		modes = append(modes, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_SetRetention{SetRetention: cluster.Settings.Retention()}})
	}
	for _, m := range models {
		st, known := r.machine.Spec(m.Key)
		if !known && !needsEveryShard(m) {
			// The shard installs a specification when the first instance of it begins.
			continue
		}
		if st.Behind(r.node.catalog.machine, m) {
			if err := r.extendModel(ctx, m.Key, st.ModelVersion); err != nil {
				errs = append(errs, fmt.Errorf("extend the model of version %d of %q: %w", m.Key.Version, m.Key.Name, err))
				if ctx.Err() != nil {
					break
				}
				continue
			}
		}
		if st.Installed && !st.Followed {
			if err := r.addTable(ctx, m); err != nil {
				errs = append(errs, fmt.Errorf("install the frontier table of version %d of %q: %w", m.Key.Version, m.Key.Name, err))
			}
		}
		if st.ModeRevision < m.ModeRevision {
			modes = append(modes, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_SetModelMode{SetModelMode: &statev1.SetModelMode{
				Spec: m.Key.Proto(), Mode: m.Mode, ModeRevision: m.ModeRevision, ModelVersion: m.Version,
			}}})
		}
	}
	for batch := range slices.Chunk(modes, syncBatch) {
		if err := r.propose(ctx, batch); err != nil {
			errs = append(errs, fmt.Errorf("adopt the settings and the modes of models from the catalog: %w", err))
		}
	}
	return errors.Join(errs...)
}

// addTable installs the frontier table of a specification that an old release installed
// without one.
func (r *replica) addTable(ctx context.Context, m fsm.ModelStatus) error {
	view, ok := r.node.catalog.machine.Spec(m.Key.Namespace, m.Key.Name, m.Key.Version)
	if !ok {
		return errors.New("the catalog does not have this version")
	}
	table, err := fsm.FrontierTableOf(view.Definition)
	if err != nil {
		return err
	}
	return r.proposePayload(ctx, &statev1.SpecificationContent{Specification: view.Definition, FrontierTable: table}, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
			Spec: m.Key.Proto(), Payload: p, Mode: m.Mode, ModeRevision: m.ModeRevision,
		}}}
	})
}

// needsEveryShard reports whether a model is in a mode that takes effect only after every
// shard has logged it, even a shard that does not know the specification.
func needsEveryShard(m fsm.ModelStatus) bool {
	return m.Mode == typesv1.ModelMode_MODEL_MODE_SEALING || m.Mode == typesv1.ModelMode_MODEL_MODE_SEALED
}

// acknowledge reports to the catalog which modes the shard has adopted.
func (r *replica) acknowledge(ctx context.Context, models []fsm.ModelStatus) error {
	report, size := &statev1.ReportShard{Shard: r.id}, 0
	send := func() error {
		if len(report.Acknowledgements) == 0 {
			return nil
		}
		failpoint.Hit("cluster/mode-before-acknowledge")
		err := r.reportToCatalog(ctx, report)
		report, size = &statev1.ReportShard{Shard: r.id}, 0
		return err
	}
	for _, m := range models {
		if slices.Contains(m.Acknowledged, r.id) || !r.modeAdopted(m) {
			continue
		}
		ack := &statev1.ModelAcknowledgement{Spec: m.Key.Proto(), ModeRevision: m.ModeRevision}
		if size += proto.Size(ack); size > maxReportBytes {
			if err := send(); err != nil {
				return err
			}
			size = proto.Size(ack)
		}
		report.Acknowledgements = append(report.Acknowledgements, ack)
	}
	return send()
}

// modeAdopted reports whether the shard should acknowledge the mode of a model: the shard
// has adopted the catalog's mode, and a change of the mode may wait for the
// acknowledgement.
func (r *replica) modeAdopted(m fsm.ModelStatus) bool {
	st, known := r.machine.Spec(m.Key)
	switch m.Mode {
	case typesv1.ModelMode_MODEL_MODE_SEALED:
		return st.ModeRevision == m.ModeRevision
	case typesv1.ModelMode_MODEL_MODE_SEALING:
		// In the sealing mode the learned set no longer grows, so the seal must wait only
		// for the items that are in the outbox now.
		return st.ModeRevision == m.ModeRevision && !r.machine.Unsent(m.Key)
	case typesv1.ModelMode_MODEL_MODE_LEARNING:
		// The first mode of a model needs no acknowledgement, since no change waits for it.
		return m.ModeRevision > 1 && (!known || st.ModeRevision == m.ModeRevision)
	}
	return false
}

// reportToCatalog proposes a report of the shard to the catalog.
func (r *replica) reportToCatalog(ctx context.Context, report *statev1.ReportShard) error {
	if len(report.GetItems()) == 0 && r.dividing() {
		return nil // the catalog would ignore it, and the end of the split starts another round
	}
	ctx, cancel := context.WithTimeout(ctx, r.node.cfg.RouteBudget)
	defer cancel()
	_, err := r.node.catalog.propose(ctx, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_ReportShard{ReportShard: report}})
	return err
}

// extendModel adds to the shard's model what the catalog's model has gained since the version
// that the shard has. That version is the parameter from.
func (r *replica) extendModel(ctx context.Context, key fsm.SpecKey, from uint64) error {
	content, _, ok := r.node.catalog.machine.ModelContent(key, from)
	if !ok {
		return nil
	}
	return r.proposePayload(ctx, content, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_ExtendModel{ExtendModel: &statev1.ExtendModel{Spec: key.Proto(), Payload: p}}}
	})
}

func (r *replica) proposePayload(ctx context.Context, content proto.Message, command func(*statev1.Payload) *statev1.Command) error {
	payload, chunks, err := fsm.NewPayload(content)
	if err != nil {
		return err
	}
	var cmds []*statev1.Command
	for _, c := range chunks {
		cmds = append(cmds, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_StageChunk{StageChunk: c}})
	}
	// The largest payloads are a hundred times as large as an entry, so they get more time.
	budget := payloadBudgets * r.node.cfg.RouteBudget
	if len(cmds) > 0 {
		if err := r.proposeWithin(ctx, budget, cmds); err != nil {
			return err
		}
		failpoint.Hit("cluster/payload-staged")
	}
	cmd := command(payload)
	cmd.Principal = shard.SyncPrincipal
	return r.proposeWithin(ctx, budget, []*statev1.Command{cmd})
}

// installation is the installation of one specification on the shard. err is set before
// done is closed.
type installation struct {
	done chan struct{}
	err  error
}

// installSpec installs a version of a specification and its model on the shard, unless the
// shard has them. Concurrent callers share one installation. It continues after their
// contexts have ended, since a large specification may take longer than their deadlines.
func (r *replica) installSpec(ctx context.Context, key fsm.SpecKey) error {
	r.mu.Lock()
	i := r.installs[key]
	first := i == nil && r.ctx.Err() == nil
	if first {
		i = &installation{done: make(chan struct{})}
		r.installs[key] = i
		r.tasks.Add(1)
	}
	r.mu.Unlock()
	if i == nil {
		return unavailable("the node is stopping")
	}
	if first {
		r.node.cfg.background.do(func() {
			defer r.tasks.Done()
			i.err = r.installSpecNow(r.ctx, key)
			r.mu.Lock()
			delete(r.installs, key)
			r.mu.Unlock()
			close(i.done)
		})
	}
	select {
	case <-i.done:
		return i.err
	case <-ctx.Done():
		return unavailable("the specification %q is not installed on shard %d yet: the installation continues, try again", key.Name, r.id)
	}
}

// installSpecNow runs one installation. This node's replica of the catalog may have an older
// mode of the model than the shard. The shard refuses the installation then, and
// installSpecNow refreshes the catalog and tries again.
func (r *replica) installSpecNow(ctx context.Context, key fsm.SpecKey) error {
	ctx, cancel := context.WithTimeout(ctx, 2*payloadBudgets*r.node.cfg.RouteBudget)
	defer cancel()
	for attempt := 0; ; attempt++ {
		if st, ok := r.machine.Spec(key); ok && st.Installed {
			return nil
		}
		view, err := r.node.catalog.spec(ctx, key.Namespace, key.Name, key.Version)
		if err != nil {
			return err
		}
		content, m, ok := r.node.catalog.machine.ModelContent(key, 0)
		if !ok {
			return unavailable("the catalog has no model for version %d of %q", key.Version, key.Name)
		}
		table, err := fsm.FrontierTableOf(view.Definition)
		if err != nil {
			return err
		}
		err = r.proposePayload(ctx, &statev1.SpecificationContent{Specification: view.Definition, Model: content, FrontierTable: table, FirstVersion: r.node.catalog.firstVersion(key)}, func(p *statev1.Payload) *statev1.Command {
			return &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
				Spec: key.Proto(), Payload: p, Mode: m.Mode, ModeRevision: m.ModeRevision,
			}}}
		})
		// The catalog may have changed since it was read, so have syncLoop compare again.
		r.inStep.Store(0)
		r.syncWake.Set()
		switch reason := fsm.ReasonOf(err); {
		case attempt == maxUploadAttempts:
			return notApplied(inDoubt(err))
		case reason == typesv1.Reason_REASON_UPLOAD_INCOMPLETE:
		case reason == typesv1.Reason_REASON_MODEL_MODE:
			if err := r.node.catalog.refresh(ctx); err != nil {
				return err
			}
		default:
			return notApplied(inDoubt(err))
		}
	}
}

// notApplied marks the error of an installation as NotApplied for the client's request that
// needed it: that request has not begun, and an installation applies no part of it.
func notApplied(err error) error {
	e := api.ErrorOf(err)
	if e == nil {
		return err
	}
	before := *e
	before.NotApplied = true
	return &before
}
