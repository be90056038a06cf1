package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// attempts is how often a file is begun again after a connection broke.
const attempts = 5

// errAgain ends the writing of a file whose state must be read from the start again.
var errAgain = errors.New("the connection to the node broke several times")

// CreateOptions say how a backup is taken. Each function may be nil.
type CreateOptions struct {
	// Now is the clock.
	Now      func() time.Time
	Progress Progress
	// Counted is told how many instances are in the backup so far, and how many the cluster had when it began.
	Counted func(done, expected uint64)
	// Partial leaves out the shards that do not respond, instead of failing. Manifest.Missing names them.
	Partial bool
}

// CreateWith takes a backup of a running cluster into a new folder of a store, and returns its manifest. If it fails, it
// removes what it has written: otherwise a full disk would never have room again.
func CreateWith(ctx context.Context, c Cluster, s Store, opts CreateOptions) (_ *Manifest, err error) {
	now := opts.Now
	if now == nil {
		now = time.Now
	}
	m := &Manifest{Format: format, BeganAt: now().UTC()}
	if m.Name, err = newName(ctx, s, m.BeganAt); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, discard(ctx, s, m.Name, len(m.Files)))
		}
	}()
	status, err := c.Status(ctx, false)
	if err != nil {
		return nil, err
	}
	if status.GetAwaitingRestore() {
		return nil, errors.New("the cluster waits for a restore, and has nothing to back up: take a backup when `spex restore` has finished")
	}
	m.ClusterID, m.ClusterName = status.GetClusterId(), status.GetClusterName()
	b := &creator{CreateOptions: opts, manifest: m, cluster: c, store: s}
	for _, shard := range status.GetShards() {
		b.expected += shard.GetInstances()
	}
	if err := b.copyAll(ctx); err != nil {
		return nil, err
	}
	if len(m.Missing) > 0 {
		m.Format = formatPartial
	}
	m.EndedAt = now().UTC()
	data, err := m.encode()
	if err != nil {
		return nil, err
	}
	return m, s.Write(ctx, join(m.Name, ManifestName), func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// newName returns the name of a new backup. It sorts behind all others, even if their clocks were ahead: the newest backup is
// the one that a restore takes, and that nobody removes.
func newName(ctx context.Context, s Store, began time.Time) (string, error) {
	files, err := s.List(ctx, "")
	if err != nil {
		return "", err
	}
	for file := range files {
		if at, ok := timeOf(file); ok && !at.Before(began) {
			began = at.Add(time.Second)
		}
	}
	return began.Format(stamp), nil
}

// discard removes what a failed backup has left, also if ctx has ended.
func discard(ctx context.Context, s Store, name string, files int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second+time.Duration(files)*time.Second)
	defer cancel()
	if err := removeAll(ctx, s, name); err != nil {
		return fmt.Errorf("remove what is left of %s: %w", s.String(name), err)
	}
	return nil
}

func groupName(shard uint32) string {
	if shard == 0 {
		return "the catalog"
	}
	return fmt.Sprintf("shard %d", shard)
}

// errLoading says that a shard has only a part of a backup. It has all soon after the end of a restore.
var errLoading = errors.New("the cluster is being restored from a backup: take a backup when `spex restore` has finished")

// creator copies the states of a cluster into a backup.
type creator struct {
	CreateOptions
	manifest *Manifest
	cluster  Cluster
	store    Store
	cover    cover
	starts   shardparts.Starts
	// expected is the number of instances when the backup began.
	expected uint64
	// restores has the revision of the last restore into each shard, and into the catalog.
	restores []uint64
}

const tryAgain = "take another backup, and report this if it remains"

// copyAll always takes next the shard that begins where the last one ended. One that is split after it was read has given
// the slots of its child already; one that is split before leads on to its child.
func (b *creator) copyAll(ctx context.Context) error {
	h, err := catalogHeader(ctx, b.cluster)
	if err != nil {
		return fmt.Errorf("back up the catalog: %w", err)
	}
	b.cover.founding = shardparts.FoundingOf(h)
	b.starts = b.cover.founding.Starts()
	for next := uint32(0); next < ring.Slots; {
		shard := b.starts[next]
		if shard == 0 {
			return fmt.Errorf("no shard is known to begin at slot %d: %s", next, tryAgain)
		}
		slots, err := b.copy(ctx, shard)
		if isSilence(err) && ctx.Err() == nil {
			if !b.Partial {
				return fmt.Errorf("back up %s: %w. --partial saves the other shards", groupName(shard), err)
			}
			slots, err = b.leaveOut(ctx, shard, next)
		}
		if err != nil {
			return fmt.Errorf("back up %s: %w", groupName(shard), err)
		}
		if slots.First != next || slots.End <= next {
			return fmt.Errorf("shard %d has %s, but should begin at slot %d: %s", shard, describe(slots), next, tryAgain)
		}
		next = slots.End
	}
	if len(b.manifest.Files) == 0 {
		return errors.New("no shard responds: see `spex cluster status`")
	}
	// The catalog comes last: shards forget what it has acknowledged.
	if _, err := b.copy(ctx, 0); err != nil {
		return fmt.Errorf("back up the catalog: %w", err)
	}
	if slices.Min(b.restores) != slices.Max(b.restores) {
		return errors.New("a restore has changed the cluster meanwhile: take another backup")
	}
	return nil
}

// leaveOut notes that the backup lacks the shard which begins at a slot, and returns its slots. The catalog has to say in its place
// where it ends, and which shards were split off it.
func (b *creator) leaveOut(ctx context.Context, shard, first uint32) (machine.Slots, error) {
	h, err := catalogHeader(ctx, b.cluster)
	if err != nil {
		return machine.Slots{}, err
	}
	lacks := Missing{Shard: shard, Slots: Slots{First: first}}
	for _, r := range h.GetSlots() {
		b.starts[r.GetFirst()] = r.GetShard()
		if r.GetFirst() <= first && first <= r.GetLast() {
			lacks.Slots.Last = r.GetLast()
		}
	}
	b.manifest.Missing = append(b.manifest.Missing, lacks)
	return lacks.Slots.span(), nil
}

// copy adds the state of a shard, or of the catalog, to the backup, and returns its slots.
func (b *creator) copy(ctx context.Context, shard uint32) (machine.Slots, error) {
	for attempt := 1; ; attempt++ {
		slots, err := b.copyOnce(ctx, shard)
		switch {
		case errors.Is(err, errLoading) && attempt < attempts:
			if signal.Sleep(ctx, time.Second) != nil {
				return slots, context.Cause(ctx)
			}
		case !errors.Is(err, errAgain) || attempt == attempts:
			return slots, err
		}
	}
}

// copyOnce changes the manifest only if it succeeds.
func (b *creator) copyOnce(ctx context.Context, shard uint32) (slots machine.Slots, err error) {
	m, f, sum := b.manifest, File{Name: fileName(shard), Shard: shard}, sha256.New()
	var seen tally
	var restores []uint64
	level := m.FeatureLevel
	v := visitor{one: func(i *identifier) error {
		err := seen.add(i)
		if b.Counted != nil {
			b.Counted(m.Instances+seen.instances, b.expected)
		}
		return err
	}, other: func(r *statev1.Record) error {
		if r.GetCatalogHeader() == nil && r.GetShardHeader() == nil {
			return nil
		}
		b.starts.Learn(r.GetShardHeader())
		level = max(level, r.GetCatalogHeader().GetFeatureLevel())
		restore := cmp.Or(r.GetCatalogHeader().GetRestore(), r.GetShardHeader().GetRestore())
		if restores = append(restores, restore.GetRevision()); loading(restore) {
			return errLoading
		}
		return nil
	}}
	count := writer(func(part []byte) (int, error) {
		if f.Bytes += int64(len(part)); b.Progress != nil {
			b.Progress(len(part))
		}
		return len(part), nil
	})
	err = b.store.Write(ctx, join(m.Name, f.Name), func(w io.Writer) error {
		return read(ctx, b.cluster, shard, io.MultiWriter(w, sum, count), func(r io.Reader) (err error) {
			if shard == 0 {
				return scan(r, v)
			}
			slots, err = b.cover.scan(r, shard, v)
			return err
		})
	})
	if err != nil {
		return slots, err
	}
	if f.SHA256 = hex.EncodeToString(sum.Sum(nil)); shard != 0 {
		f.Slots = new(slotsOf(slots))
	}
	m.FeatureLevel, m.Files, b.restores = level, append(m.Files, f), append(b.restores, restores...)
	m.Instances += seen.instances
	m.Digest.Add(seen.digest)
	return slots, nil
}
