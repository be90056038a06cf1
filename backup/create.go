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

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// attempts is how often a file is begun again after a connection broke.
const attempts = 5

// errAgain ends the writing of a file whose state must be read from the start again.
var errAgain = errors.New("the connection to the node broke several times")

// Create takes a backup of a running cluster into a new folder of a store, and returns its manifest. now is the clock. If it
// fails, it removes what it has written: otherwise a full disk would never have room again.
func Create(ctx context.Context, c Cluster, s Store, now func() time.Time, progress Progress) (_ *Manifest, err error) {
	m := &Manifest{Format: format, BeganAt: now().UTC()}
	if m.Name, err = newName(ctx, s, m.BeganAt); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, discard(ctx, s, m.Name))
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
	// The catalog comes last: shards forget what it has acknowledged.
	restores := make([]uint64, len(status.GetShards())+1)
	for i := range restores {
		shard := uint32(i+1) % uint32(len(restores))
		if restores[shard], err = m.copy(ctx, c, s, shard, progress); err != nil {
			return nil, fmt.Errorf("back up %s: %w", groupName(shard), err)
		}
	}
	if slices.Min(restores) != slices.Max(restores) {
		return nil, errors.New("a restore has changed the cluster meanwhile: take another backup")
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
func discard(ctx context.Context, s Store, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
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

// copy adds the state of a shard to the backup. It returns the revision of the last restore into the shard.
func (m *Manifest) copy(ctx context.Context, c Cluster, s Store, shard uint32, progress Progress) (restored uint64, err error) {
	for attempt := 1; ; attempt++ {
		f := File{Name: fileName(shard), Shard: shard}
		restored = 0
		var seen tally
		level := m.FeatureLevel
		err := s.Write(ctx, join(m.Name, f.Name), func(w io.Writer) error {
			sum := sha256.New()
			count := writer(func(part []byte) (int, error) {
				f.Bytes += int64(len(part))
				progress(len(part))
				return len(part), nil
			})
			err := read(ctx, c, shard, io.MultiWriter(w, sum, count), seen.add, func(r *statev1.Record) error {
				level = max(level, r.GetCatalogHeader().GetFeatureLevel())
				restore := cmp.Or(r.GetCatalogHeader().GetRestore(), r.GetShardHeader().GetRestore())
				if loading(restore) {
					return errLoading
				}
				restored = max(restored, restore.GetRevision())
				return nil
			})
			f.SHA256 = hex.EncodeToString(sum.Sum(nil))
			return err
		})
		switch {
		case err == nil:
			m.FeatureLevel, m.Files = level, append(m.Files, f)
			m.Instances += seen.instances
			m.Digest.Add(seen.digest)
			return restored, nil
		case errors.Is(err, errLoading) && attempt < attempts:
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return 0, context.Cause(ctx)
			}
		case !errors.Is(err, errAgain) || attempt == attempts:
			return 0, err
		}
	}
}

type writer func([]byte) (int, error)

func (w writer) Write(p []byte) (int, error) { return w(p) }

// quiet is how long a cluster may send nothing, over failures of nodes.
const quiet = 2 * time.Minute

// read reads the state of a shard from a cluster, writes it to w, and scans it. It returns errAgain if it must be called
// again.
func read(ctx context.Context, c Cluster, shard uint32, w io.Writer, one func(*identifier) error, other func(*statev1.Record) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(quiet, func() {
		cancel(fmt.Errorf("the cluster has sent nothing of %s for %s: see `spex cluster status`", groupName(shard), quiet))
	})
	defer watch.Stop()
	r, pipe := io.Pipe()
	scanned := make(chan error, 1)
	go func() {
		err := scan(r, one, other)
		_ = r.CloseWithError(err)
		scanned <- err
	}()
	begun := false
	err := c.ReadState(ctx, shard, func() (io.Writer, error) {
		if begun {
			return nil, errAgain
		}
		begun = true
		// Only the time counts for which the cluster sends nothing, not that of a slow disk or bucket.
		return writer(func(part []byte) (int, error) {
			watch.Stop()
			defer watch.Reset(quiet)
			return io.MultiWriter(w, pipe).Write(part)
		}), nil
	})
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	_ = pipe.CloseWithError(err) // nil: the end of the state
	if wrong := <-scanned; err == nil {
		err = wrong
	}
	return err
}
