package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/accounts"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// partBytes is the size of the parts in which identifiers are sent: a log entry has room for one part.
const partBytes = 160 << 10

// RestoreOptions say what a restore takes over.
type RestoreOptions struct {
	// Tokens restores the tokens, and the grants of certificates, too.
	Tokens   bool
	Progress Progress
	// Force restores a backup although a node lacks the room for it. With ResetTime, it also accepts requests again that the old
	// cluster may have applied and forgotten, if their ids carry a time in the future.
	Force bool
	// ResetTime is for a backup whose logs are ahead of the clocks, since the clocks were wrong for a while. Whatever was stored at
	// a time in the future counts as stored now.
	ResetTime bool
	// NothingLost says that the old cluster has stored no step since the backup. Otherwise the instances that were under way are
	// marked as lacking a step. A whole backup from below feature level 11 gets these marks only with StepsLost.
	// With a partial backup, NothingLost is about the shards that it has.
	NothingLost, StepsLost bool
	// MissingFrom has older backups of the same cluster, or is the folder of one. Each shard that a partial backup lacks comes from
	// the newest one that has it. With MissingEmpty, a shard that none has begins empty.
	MissingFrom  Store
	MissingEmpty bool
	// Outdated is told of each instance that comes from an older backup, before the cluster changes. It may be nil.
	Outdated func(Outdated) error
	// Warn is told what the caller should know, although the restore goes on. It may be nil.
	Warn func(text string)
	// Stage is told what the restore does next, and about how many bytes Progress will be told of for it. It may be nil.
	Stage func(doing string, bytes int64)
}

func (o RestoreOptions) stage(doing string, bytes int64) {
	if o.Stage != nil {
		o.Stage(doing, bytes)
	}
}

func (o RestoreOptions) warn(text string) {
	if o.Warn != nil {
		o.Warn(text)
	}
}

// marksInstances reports whether the instances under way count as lacking a step. The backups of
// earlier releases keep the verdicts that those releases gave after a restore.
func (o RestoreOptions) marksInstances(m *Manifest, partial bool) (bool, error) {
	switch {
	case o.NothingLost && o.StepsLost:
		return false, errors.New("--nothing-lost and --steps-lost contradict each other: leave out one of them")
	case o.NothingLost:
		return partial, nil
	case o.StepsLost, partial, m.FeatureLevel >= feature.MissingSteps:
		return true, nil
	}
	o.warn("the backup is from below feature level 11, so instances that took a step after it can seem to deviate. " +
		"A restore with --steps-lost leaves such findings unchecked")
	return false, nil
}

// Restore puts a backup into a fresh cluster, with any number of nodes and shards, and lets the cluster serve when all of it
// is there. It returns when every shard serves, through every node that responds. Warn is told of a node that lags for long.
// A restore that was interrupted is continued by calling Restore again.
func Restore(ctx context.Context, c Cluster, s Store, name string, opts RestoreOptions) (*Manifest, error) {
	m, sum, err := ReadManifest(ctx, s, name)
	if err != nil {
		return nil, err
	}
	target, err := catalogHeader(ctx, c)
	if err != nil {
		return nil, err
	}
	if target.GetFeatureLevel() < m.FeatureLevel { // its nodes would halt at records that they do not know
		return nil, fmt.Errorf("the backup has feature level %d, and the cluster has level %d: upgrade all nodes first", m.FeatureLevel, target.GetFeatureLevel())
	}
	status, err := c.Status(ctx, false)
	if err != nil {
		return nil, err
	}
	var reset *timeReset
	if opts.ResetTime {
		if reset, err = newTimeReset(status, target); err != nil {
			return nil, err
		}
	}
	standIns, err := findStandIns(ctx, m, opts)
	if err != nil {
		return nil, fmt.Errorf("%s is a partial backup, and nothing was restored: %w", s.String(name), err)
	}
	marks, err := opts.marksInstances(m, len(standIns) > 0)
	if err != nil {
		return nil, fmt.Errorf("nothing of %s was restored: %w", s.String(name), err)
	}
	opts.stage("checking the backup", m.Bytes())
	found, err := readContent(ctx, s, name, m, standIns, reset, opts.Progress)
	if err != nil {
		return nil, err
	}
	found.restore.Backup = append(sum[:], hashOf(standIns)...)
	found.restore.StepsLost, found.restore.BackupBeganAt = marks, m.BeganAt.UnixNano()
	if opts.NothingLost {
		found.restore.LostSlots = lostSlots(standIns)
	}
	if reset == nil {
		warnIfAhead(found.restore, status, opts)
	} else if err := reset.restore(found.restore, opts); err != nil {
		return nil, err
	}
	if err := checkFit(ctx, c, target, found, opts); err != nil {
		return nil, err
	}
	if len(found.tokens) > 0 && !opts.Tokens {
		opts.warn("the backup has tokens, and they are left out: servers with --auth on will refuse the programs that use them. --tokens restores them")
	}
	instances := m.Instances
	if len(standIns) > 0 {
		found.noteLoss(standIns)
	}
	for _, in := range standIns {
		instances += in.instances
		opts.warn(in.warning())
	}
	skipsOrder := m.FeatureLevel < feature.Order
	for key, v := range found.versions {
		v.predatesOrder = skipsOrder || found.predateOrder[key]
	}
	r := &restorer{cluster: c, content: found, standIns: standIns, progress: opts.Progress}
	if err := r.begin(ctx); err != nil {
		return nil, err
	}
	opts.stage("restoring", m.Bytes())
	if err := r.sendCatalog(ctx, opts.Tokens); err != nil {
		return nil, fmt.Errorf("restore the catalog: %w", err)
	}
	if err := r.sendShards(ctx, s, name, m); err != nil {
		return nil, err
	}
	opts.stage("comparing with the backup", found.bytes)
	ended, err := r.end(ctx, instances)
	if err != nil {
		return nil, err
	}
	// A whole backup is now the last one of this cluster. Recorded earlier, it would outlive a restore that is cancelled.
	if len(standIns) == 0 {
		if _, err := c.RecordBackup(ctx, m.BeganAt, m.Instances, uint64(m.Bytes())); err != nil {
			opts.warn(fmt.Sprintf("the restore is complete, but the cluster could not record the time of its backup: %v", err))
		}
	}
	lagging, err := awaitServing(ctx, c, len(r.shards), ended)
	if err != nil {
		return nil, err
	}
	for _, node := range lagging {
		opts.warn(fmt.Sprintf("the cluster serves, but the node %s lags and may still refuse programs: see `spex cluster status`", node))
	}
	return m, nil
}

// StartEmpty lets a cluster that awaits a restore serve without one. It reports whether the cluster was waiting. It fails
// if the cluster has a part of a backup: see Cancel. It waits for the shards and nodes as Restore does.
func StartEmpty(ctx context.Context, c Cluster) (started bool, err error) {
	h, err := catalogHeader(ctx, c)
	if err != nil {
		return false, err
	}
	if loading(h.GetRestore()) && len(h.GetRestore().GetBackup()) > 0 {
		return false, errors.New("a restore is under way: let it finish, or drop it with `spex restore --cancel` first")
	}
	status, err := c.Status(ctx, false)
	if err != nil || !status.GetAwaitingRestore() {
		return false, err
	}
	// To the cluster, this is the restore of a backup that has nothing.
	r := &restorer{cluster: c, content: &content{restore: &statev1.Restore{Settings: h.GetSettings()}}, progress: func(int) {}}
	if err := r.begin(ctx); err != nil {
		return false, err
	}
	ended, err := r.end(ctx, 0)
	if err != nil {
		return false, err
	}
	_, err = awaitServing(ctx, c, len(r.shards), ended)
	return true, err
}

func loading(r *statev1.Restore) bool {
	return r.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_LOADING
}

// Cancel drops what an unfinished restore has put into a cluster, which is fresh again then. It reports whether there was an
// unfinished restore. Unless the cluster awaits another restore, Cancel waits for the shards and nodes as Restore does.
func Cancel(ctx context.Context, c Cluster) (cancelled bool, err error) {
	h, err := catalogHeader(ctx, c)
	restore := h.GetRestore()
	if err != nil || !loading(restore) {
		return false, err
	}
	ended, err := endRestore(ctx, c, &spexv1.EndRestore{Revision: restore.GetRevision(), Cancel: true})
	if err != nil {
		return false, err
	}
	status, err := c.Status(ctx, false)
	if err != nil {
		return true, unconfirmed(err)
	}
	if !status.GetAwaitingRestore() {
		_, err = awaitServing(ctx, c, len(status.GetShards()), ended)
	}
	return true, err
}

// restorer sends the content of a backup to the shards of the new cluster.
type restorer struct {
	cluster  Cluster
	content  *content
	standIns []*standIn
	revision uint64
	progress Progress
	shardOf  [ring.Slots]uint32
	shards   []*loader  // by the number of the shard - 1
	mu       sync.Mutex // guards sent
	// sent is what the cluster must have in the end.
	sent tally
}

// filesAtOnce is how many shards of a backup are read at the same time. The instances of one old shard are on few new ones,
// so that a single file would keep only these busy.
const filesAtOnce = 8

// begin closes the cluster for the restore.
func (r *restorer) begin(ctx context.Context) error {
	restore, err := proto.Marshal(r.content.restore)
	if err != nil {
		return err
	}
	begun, err := r.cluster.Restore(ctx, &spexv1.RestoreRequest{Step: &spexv1.RestoreRequest_Begin{Begin: &spexv1.BeginRestore{Restore: restore}}})
	if err != nil {
		return err
	}
	r.revision = begun.GetRevision()
	return r.connect(begun.GetRanges())
}

// end opens the cluster, if it has what was sent. It returns the revision at which the shards serve.
func (r *restorer) end(ctx context.Context, instances uint64) (uint64, error) {
	if err := r.compare(ctx, instances); err != nil {
		return 0, err
	}
	return endRestore(ctx, r.cluster, &spexv1.EndRestore{Revision: r.revision})
}

func (r *restorer) connect(ranges []*spexv1.SlotRange) error {
	if len(ranges) == 0 || ranges[0].GetFirstSlot() != 0 {
		return errors.New("the cluster does not say which shards it has: try again")
	}
	shards := uint32(0)
	for i, one := range ranges {
		end := uint32(ring.Slots)
		if i+1 < len(ranges) {
			end = ranges[i+1].GetFirstSlot()
		}
		for slot := one.GetFirstSlot(); slot < min(end, ring.Slots); slot++ {
			r.shardOf[slot] = one.GetShard()
		}
		shards = max(shards, one.GetShard())
	}
	for id := range shards {
		r.shards = append(r.shards, &loader{restorer: r, shard: id + 1, has: map[machine.SpecKey]bool{}, parts: make(chan part, 4)})
	}
	return nil
}

func (r *restorer) of(key *statev1.Key) *loader {
	return r.shards[r.shardOf[ring.SlotOf(key.GetNamespace(), key.GetId())]-1]
}

func (r *restorer) sendCatalog(ctx context.Context, tokens bool) error {
	catalog := &loader{restorer: r}
	for _, v := range r.content.sorted() {
		for _, load := range loads(v.key, v.forCatalog()) {
			if err := catalog.send(ctx, load); err != nil {
				return err
			}
		}
	}
	for some := range slices.Chunk(r.content.decisions, 100) {
		if err := catalog.send(ctx, &statev1.RestoredRecords{Records: some}); err != nil {
			return err
		}
	}
	if tokens && len(r.content.tokens) > 0 {
		return catalog.send(ctx, &statev1.RestoredRecords{Records: r.content.tokens})
	}
	return nil
}

// sendShards reads several shards of the backup, and sends to all new shards, at the same time.
func (r *restorer) sendShards(ctx context.Context, s Store, name string, m *Manifest) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var work sync.WaitGroup
	for _, l := range r.shards {
		work.Go(func() {
			if err := l.run(ctx); err != nil {
				fail(fmt.Errorf("restore shard %d: %w", l.shard, err))
			}
		})
	}
	if err := r.distribute(ctx, fail, s, name, m); err != nil {
		fail(err)
	}
	for _, l := range r.shards {
		close(l.parts)
	}
	work.Wait()
	return context.Cause(ctx)
}

// distribute hands each record of the backup to the shard that it belongs to now.
func (r *restorer) distribute(ctx context.Context, fail context.CancelCauseFunc, s Store, name string, m *Manifest) error {
	for _, v := range r.content.sorted() {
		if v.overflow != nil || len(v.ruleCounts) > 0 { // see version.forShard
			if err := r.of(&statev1.Key{Namespace: v.key.Namespace, Id: v.key.Name}).need(ctx, v.key); err != nil {
				return err
			}
		}
		for _, d := range v.deviations {
			if err := r.of(d.GetFirst().GetKey()).need(ctx, v.key); err != nil {
				return err
			}
		}
	}
	var work sync.WaitGroup
	places := make(chan struct{}, filesAtOnce)
	for _, f := range m.Files {
		if f.Shard == 0 {
			continue
		}
		places <- struct{}{}
		work.Go(func() {
			if err := r.distributeFile(ctx, s, name, f); err != nil {
				fail(err)
			}
			<-places
		})
	}
	work.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for _, in := range r.standIns {
		if err := in.scan(ctx, r.progress, r.distributor(ctx)); err != nil {
			return err
		}
	}
	return r.distributeRest(ctx)
}

// distributeFile hands out the identifiers of one shard of the backup.
func (r *restorer) distributeFile(ctx context.Context, s Store, name string, f File) error {
	return openFile(ctx, s, name, f, r.progress, func(in io.Reader) error {
		return (&cover{founding: r.content.founding}).scanFile(in, f, r.distributor(ctx))
	})
}

// distributor returns the visitor that hands out the identifiers of one file.
func (r *restorer) distributor(ctx context.Context) visitor {
	tables := map[machine.SpecKey][32]byte{}
	return visitor{one: func(i *identifier) error {
		key := machine.SpecKeyOf(i.head.GetSpec())
		r.content.reset.identifier(i, r.content.versions[key])
		r.content.versions[key].fit(i, tables[key])
		i.shorten(machine.MaxUploadBytes - partBytes)
		var one tally
		if err := one.addUnmarked(i); err != nil {
			return err
		}
		r.mu.Lock()
		r.sent.digest.Add(one.digest)
		r.sent.instances += one.instances
		r.mu.Unlock()
		to := r.of(i.head.GetKey())
		for _, e := range i.head.GetEarlier() { // they explain the steps before a migration
			if err := to.need(ctx, machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: e.GetVersion()}); err != nil {
				return err
			}
		}
		return errors.Join(to.need(ctx, key), to.add(ctx, i.records))
	}, other: func(rec *statev1.Record) error {
		switch kind := rec.GetKind().(type) {
		case *statev1.Record_Spec:
			tables[machine.SpecKeyOf(kind.Spec.GetSpec())] = tableHash(kind.Spec.GetFrontierTable())
		case *statev1.Record_Awaiting:
			to := r.of(kind.Awaiting.GetStep().GetKey())
			return errors.Join(to.need(ctx, machine.SpecKeyOf(kind.Awaiting.GetSpec())), to.add(ctx, []*statev1.Record{rec}))
		case *statev1.Record_Held:
			r.content.reset.record(rec)
			to := r.of(kind.Held.GetKey())
			return errors.Join(to.needForHeld(ctx, kind.Held), to.add(ctx, []*statev1.Record{rec}))
		}
		return nil
	}}
}

// distributeRest hands out what any one shard may have, and what all must have.
func (r *restorer) distributeRest(ctx context.Context) error {
	for _, rec := range r.content.loose {
		key := machine.SpecKeyOf(rec.GetOutbox().GetSpec())
		to := r.of(&statev1.Key{Namespace: key.Namespace, Id: key.Name})
		if err := errors.Join(to.need(ctx, key), to.add(ctx, []*statev1.Record{rec})); err != nil {
			return err
		}
	}
	for e := range r.content.ledger.All() {
		to := r.of(&statev1.Key{Namespace: e.Namespace, Id: e.Spec})
		if len(e.Runs) > 0 { // their sources go on counting there
			to = r.shards[accounts.Shard-1]
		}
		rec := e.Record()
		rec.GetLedger().Awaited = nil // these steps would come again on other shards
		// The version explains the findings, and retires the entry.
		if err := errors.Join(to.need(ctx, machine.SpecKey{Namespace: e.Namespace, Name: e.Spec, Version: e.Version}), to.add(ctx, []*statev1.Record{rec})); err != nil {
			return err
		}
	}
	for rec := range r.content.impact.Pinned() {
		to := r.of(&statev1.Key{Namespace: rec.Namespace, Id: rec.Spec})
		if err := to.add(ctx, []*statev1.Record{{Kind: &statev1.Record_Impact{Impact: rec}}}); err != nil {
			return err
		}
	}
	for _, report := range r.content.unsettled.standing() {
		to := r.of(report.GetStep().GetKey()) // its withdrawal would come on this shard
		rec := &statev1.Record{Kind: &statev1.Record_Report{Report: report}}
		if err := errors.Join(to.need(ctx, machine.SpecKeyOf(report.GetSpec())), to.add(ctx, []*statev1.Record{rec})); err != nil {
			return err
		}
	}
	for name, sum := range r.content.tallies {
		to := r.of(&statev1.Key{Namespace: name.namespace, Id: name.name})
		for i := 0; i == 0 || i < len(sum.Tallies); i += 16 {
			some := &statev1.TallyRecord{Namespace: name.namespace, Spec: name.name, FirstVersion: sum.GetFirstVersion(), Tallies: sum.Tallies[i:min(i+16, len(sum.Tallies))]}
			if err := to.add(ctx, []*statev1.Record{{Kind: &statev1.Record_Tally{Tally: some}}}); err != nil {
				return err
			}
		}
	}
	erased := erasedRecords(r.content.erased)
	for _, l := range r.shards {
		if err := l.markOldVersions(ctx); err != nil {
			return err
		}
		for _, rec := range slices.Concat(erased, r.content.strayLosses) {
			if err := l.add(ctx, []*statev1.Record{rec}); err != nil {
				return err
			}
		}
		for _, mark := range r.content.sources {
			if err := l.add(ctx, []*statev1.Record{{Kind: &statev1.Record_Source{Source: mark}}}); err != nil {
				return err
			}
		}
		if err := l.flush(ctx); err != nil {
			return err
		}
	}
	return nil
}
