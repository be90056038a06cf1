package models

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/failpoint"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// maxReportBytes keeps a report well below the size limit of an entry of the catalog.
	maxReportBytes = 128 << 10
	// syncBatch bounds the commands, such as changes of modes, that are proposed together.
	syncBatch = 256
)

// Follower keeps one shard and the catalog in step. Its fields are all that this needs. Its methods compare the two
// machines and propose the difference, so they may be repeated, and called concurrently if the functions may.
type Follower struct {
	// ID and Machine are the shard. Catalog has what this process knows of the models.
	ID      uint32
	Machine *fsm.Shard
	Catalog *catalog.Catalog
	// Now returns the time that the next entry of the shard would have.
	Now func() time.Time
	// Principal is the principal of the commands that bring the shard up to date.
	Principal string
	// Propose has the shard apply commands in their order, and returns the first refusal. Upload does the same for the
	// commands of a payload, which may be large.
	Propose, Upload func(ctx context.Context, cmds []*statev1.Command) error
	// Report has the catalog apply a report of the shard.
	Report func(ctx context.Context, report *statev1.ReportShard) error
	// CatchUp returns once Catalog has everything that was acknowledged before the call. It is nil if Catalog is never behind.
	CatchUp func(ctx context.Context) error
}

// SendOutbox sends the oldest items of the outbox to the catalog. The items stay in the
// outbox until the shard has logged that the catalog has them. more reports that there are
// further items to send.
func (r *Follower) SendOutbox(ctx context.Context) (more bool, err error) {
	report := &statev1.ReportShard{Shard: r.ID, Erasure: r.Machine.Erased().Number}
	size := 0
	items := r.Machine.Outbox(1000)
	for _, item := range items {
		if size += proto.Size(item); size > maxReportBytes && len(report.Items) > 0 {
			break
		}
		report.Items = append(report.Items, item)
	}
	if len(report.Items) == 0 {
		return false, nil
	}
	if err := r.Report(ctx, report); err != nil {
		return false, err
	}
	failpoint.Hit("cluster/outbox-before-acknowledge")
	through := report.Items[len(report.Items)-1].GetId()
	err = r.Propose(ctx, []*statev1.Command{{Principal: r.Principal, Kind: &statev1.Command_AcknowledgeOutbox{AcknowledgeOutbox: &statev1.AcknowledgeOutbox{Through: through}}}})
	return len(report.Items) < len(items) || len(items) == 1000, err
}

// FollowCatalog brings the shard up to date with the catalog: its settings, and the
// versions and modes of its models.
func (r *Follower) FollowCatalog(ctx context.Context, models []catalog.ModelStatus) error {
	modes, err := r.newSettings(ctx)
	return errors.Join(err, r.follow(ctx, models, modes))
}

// newSettings returns the command that gives the shard the settings of the cluster, or none if the shard has them. Settings have
// no revision, so the catalog must catch up first: by older settings, the shard would drop request ids and reports for good.
func (r *Follower) newSettings(ctx context.Context) ([]*statev1.Command, error) {
	if cluster := r.Catalog.Cluster(); cluster.ID == "" || r.Machine.Follows(cluster.Settings) {
		return nil, nil
	}
	if r.CatchUp != nil {
		if err := r.CatchUp(ctx); err != nil {
			return nil, fmt.Errorf("read the settings from the catalog: %w", err)
		}
	}
	settings := r.Catalog.Cluster().Settings
	if r.Machine.Follows(settings) {
		return nil, nil
	}
	return []*statev1.Command{{Principal: r.Principal, Kind: &statev1.Command_SetRetention{SetRetention: settings.Retention()}}}, nil
}

// FollowModels is FollowCatalog without the settings.
func (r *Follower) FollowModels(ctx context.Context, models []catalog.ModelStatus) error {
	return r.follow(ctx, models, nil)
}

// follow brings models up to date on the shard. It proposes their modes last, after the commands that modes already has.
func (r *Follower) follow(ctx context.Context, models []catalog.ModelStatus, modes []*statev1.Command) error {
	var errs []error
	for _, m := range models {
		st, known := r.Machine.Spec(m.Key)
		if !known && !NeedsEveryShard(m) {
			// The shard installs a specification when the first instance of it begins.
			continue
		}
		if r.hasForgotten(&m) && slices.Contains(m.Acknowledged, r.ID) {
			continue
		}
		if st.Behind(r.Catalog, m) {
			if err := r.extendModel(ctx, m.Key, st.ModelVersion); err != nil {
				errs = append(errs, fmt.Errorf("extend the model of version %d of %q: %w", m.Key.Version, m.Key.Name, err))
				if ctx.Err() != nil {
					break
				}
				continue
			}
		}
		if st.Installed && (!st.Followed || st.LackedRollout(r.Catalog) != nil) {
			if err := r.complete(ctx, m, st); err != nil {
				errs = append(errs, fmt.Errorf("complete the installation of version %d of %q: %w", m.Key.Version, m.Key.Name, err))
			}
		}
		// A shard that has dropped a version without ever installing it has no revision. It would refuse the mode of an absent model.
		if st.ModeRevision < m.ModeRevision && m.Mode != typesv1.ModelMode_MODEL_MODE_ABSENT {
			modes = append(modes, &statev1.Command{Principal: r.Principal, Kind: &statev1.Command_SetModelMode{SetModelMode: &statev1.SetModelMode{
				Spec: m.Key.Proto(), Mode: m.Mode, ModeRevision: m.ModeRevision, ModelVersion: m.Version,
			}}})
		}
	}
	for batch := range slices.Chunk(modes, syncBatch) {
		if err := r.Propose(ctx, batch); err != nil {
			errs = append(errs, fmt.Errorf("adopt the settings and the modes of models from the catalog: %w", err))
		}
	}
	return errors.Join(errs...)
}

// complete adds what an installed version lacks: the frontier table, if an old release has installed it, or a rollout that has ended.
func (r *Follower) complete(ctx context.Context, m catalog.ModelStatus, st fsm.SpecStatus) error {
	view, ok := r.Catalog.Spec(m.Key.Namespace, m.Key.Name, m.Key.Version)
	if !ok {
		return errors.New("the catalog does not have this version")
	}
	table, err := fsm.FrontierTableOf(view.Definition)
	if err != nil {
		return err
	}
	content := &statev1.SpecificationContent{Specification: view.Definition, FrontierTable: table, EndedRollout: st.LackedRollout(r.Catalog)}
	return r.proposePayload(ctx, content, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
			Spec: m.Key.Proto(), Payload: p, Mode: m.Mode, ModeRevision: m.ModeRevision,
		}}}
	})
}

// NeedsEveryShard reports whether a model is in a mode that takes effect only after every
// shard has logged it, even a shard that does not know the specification.
func NeedsEveryShard(m catalog.ModelStatus) bool {
	return m.Mode == typesv1.ModelMode_MODEL_MODE_SEALING || m.Mode == typesv1.ModelMode_MODEL_MODE_SEALED
}

// Acknowledge reports to the catalog which modes the shard has adopted.
func (r *Follower) Acknowledge(ctx context.Context, models []catalog.ModelStatus) error {
	report, size := &statev1.ReportShard{Shard: r.ID}, 0
	send := func() error {
		if len(report.Acknowledgements) == 0 {
			return nil
		}
		failpoint.Hit("cluster/mode-before-acknowledge")
		err := r.Report(ctx, report)
		report, size = &statev1.ReportShard{Shard: r.ID}, 0
		return err
	}
	for _, m := range models {
		if slices.Contains(m.Acknowledged, r.ID) || !r.modeAdopted(m) {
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
func (r *Follower) modeAdopted(m catalog.ModelStatus) bool {
	st, known := r.Machine.Spec(m.Key)
	switch m.Mode {
	case typesv1.ModelMode_MODEL_MODE_SEALED:
		return st.ModeRevision == m.ModeRevision
	case typesv1.ModelMode_MODEL_MODE_SEALING:
		// In the sealing mode the learned set no longer grows, so the seal must wait only
		// for the items that are in the outbox now.
		return st.ModeRevision == m.ModeRevision && !r.Machine.Unsent(m.Key)
	case typesv1.ModelMode_MODEL_MODE_LEARNING:
		// The first mode of a model needs no acknowledgement, since no change waits for it.
		return m.ModeRevision > 1 && (!known || st.ModeRevision == m.ModeRevision)
	}
	return false
}

// extendModel adds to the shard's model what the catalog's model has gained since the version
// that the shard has. That version is the parameter from.
func (r *Follower) extendModel(ctx context.Context, key machine.SpecKey, from uint64) error {
	content, _, ok := r.Catalog.ModelContent(key, from)
	if !ok {
		return nil
	}
	return r.proposePayload(ctx, content, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_ExtendModel{ExtendModel: &statev1.ExtendModel{Spec: key.Proto(), Payload: p}}}
	})
}

func (r *Follower) proposePayload(ctx context.Context, content proto.Message, command func(*statev1.Payload) *statev1.Command) error {
	payload, chunks, err := machine.NewPayload(content)
	if err != nil {
		return err
	}
	var cmds []*statev1.Command
	for _, c := range chunks {
		cmds = append(cmds, &statev1.Command{Principal: r.Principal, Kind: &statev1.Command_StageChunk{StageChunk: c}})
	}
	if len(cmds) > 0 {
		if err := r.Upload(ctx, cmds); err != nil {
			return err
		}
		failpoint.Hit("cluster/payload-staged")
	}
	cmd := command(payload)
	cmd.Principal = r.Principal
	return r.Upload(ctx, []*statev1.Command{cmd})
}

// Install proposes a version of a specification to the shard, with the model and the mode that Catalog has for it.
func (r *Follower) Install(ctx context.Context, view catalog.SpecView) error {
	key := view.Key
	content, m, ok := r.Catalog.ModelContent(key, 0)
	if !ok {
		return unavailable("the catalog has no model for version %d of %q", key.Version, key.Name)
	}
	table, err := fsm.FrontierTableOf(view.Definition)
	if err != nil {
		return err
	}
	whole := &statev1.SpecificationContent{
		Specification: view.Definition, Model: content, FrontierTable: table, FirstVersion: r.Catalog.FirstVersion(key),
		EndedRollout: fsm.SpecStatus{Key: key}.LackedRollout(r.Catalog),
	}
	return r.proposePayload(ctx, whole, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
			Spec: key.Proto(), Payload: p, Mode: m.Mode, ModeRevision: m.ModeRevision,
		}}}
	})
}
