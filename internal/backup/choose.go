package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// stored is a backup in a store.
type stored struct {
	*Manifest // not to be used if err is set
	folder    string
	sum       [sha256.Size]byte
	err       error
}

// nameIfNewer returns the name of a backup whose manifest is of a later release, and otherwise "".
func (b stored) nameIfNewer() string {
	if errors.Is(b.err, feature.ErrNewerBackup) {
		return b.folder
	}
	return ""
}

// readManifests reads the manifests of backups. It fails if the store does, but not for one that is damaged or forbidden.
func readManifests(ctx context.Context, s Store, names []string) ([]stored, error) {
	backups := make([]stored, len(names))
	for i, name := range names {
		m, sum, err := readManifest(ctx, s, name)
		if err != nil && !errors.As(err, &unusableError{}) && !errors.Is(err, fs.ErrPermission) {
			return nil, err
		}
		backups[i] = stored{m, name, sum, err}
	}
	return backups, nil
}

// series has the backups of one cluster, the oldest first.
type series []stored

func (r series) newest() stored { return r[len(r)-1] }

// Choose returns the name of the backup to check or to restore when nobody has named one, and "" if the store has none.
// That is the newest one. Among several clusters, those do not count that never had data, or that were restored into
// another one after their last backup; passed is the number of later backups that they have. If several clusters
// remain, or if a later backup cannot be read, Choose does not guess: its error names the candidates. If the reason is
// a manifest of a later release, Choose also returns the name of that backup, whose checksums Verify can check.
func Choose(ctx context.Context, s Store) (name string, passed int, err error) {
	names, err := Names(ctx, s)
	if err != nil || len(names) == 0 {
		return "", 0, err
	}
	backups, err := readManifests(ctx, s, names)
	if err != nil {
		return "", 0, err
	}
	clusters := candidates(ctx, s, byCluster(backups))
	if len(clusters) == 0 {
		last := backups[len(backups)-1]
		return last.nameIfNewer(), 0, last.err
	}
	if len(clusters) > 1 {
		var list []string
		for _, r := range clusters {
			b := r.newest()
			list = append(list, fmt.Sprintf("%s (cluster %s, instances: %d)", s.String(b.folder), b.ClusterName, b.Instances))
		}
		return "", 0, fmt.Errorf("%s has backups of %d clusters: name the one that you mean. Their newest are %s; `spex backup list` shows all",
			s.String(""), len(clusters), strings.Join(list, " and "))
	}
	name = clusters[0].newest().folder
	later := backups[slices.Index(names, name)+1:]
	for _, b := range slices.Backward(later) {
		if b.err != nil {
			return b.nameIfNewer(), 0, fmt.Errorf("%w. To use the backup before it, name it: %s", b.err, s.String(name))
		}
	}
	return name, len(later), nil
}

// byCluster groups the backups that can be read. The cluster with the newest backup comes last.
func byCluster(backups []stored) (clusters []series) {
	byID := map[string]series{}
	for _, b := range backups {
		if b.err == nil {
			byID[b.ClusterID] = append(byID[b.ClusterID], b)
		}
	}
	for _, r := range byID {
		clusters = append(clusters, r)
	}
	slices.SortFunc(clusters, func(a, b series) int { return strings.Compare(a.newest().folder, b.newest().folder) })
	return clusters
}

// candidates returns the clusters that somebody may mean. A file that cannot be read rules none out.
func candidates(ctx context.Context, s Store, all []series) []series {
	if len(all) < 2 {
		return all
	}
	used := slices.DeleteFunc(slices.Clone(all), func(r series) bool { return r.blank(ctx, s) })
	if len(used) == 0 {
		return all[len(all)-1:]
	}
	left := slices.Clone(used)
	for _, heir := range used[1:] {
		rec, _ := heir.newest().find(ctx, s, heir.newest().Files[0].Shard, func(r *statev1.Record) bool { return r.GetShardHeader() != nil })
		left = slices.DeleteFunc(left, func(r series) bool {
			return r.newest().folder < heir.newest().folder && r.endedIn(rec.GetShardHeader())
		})
	}
	return left
}

// blank reports whether the cluster had no instances in any backup, and no specifications in the last.
func (r series) blank(ctx context.Context, s Store) bool {
	if slices.ContainsFunc(r, func(b stored) bool { return b.Instances > 0 }) {
		return false
	}
	spec, err := r.newest().find(ctx, s, 0, func(rec *statev1.Record) bool {
		return rec.GetSpecVersion() != nil && !rec.GetSpecVersion().GetDeleted()
	})
	return spec == nil && err == nil
}

// endedIn reports whether the shard with this header was restored from the cluster, which has taken no backup since. A
// cluster that goes on was only copied.
func (r series) endedIn(h *statev1.ShardHeader) bool {
	source := slices.IndexFunc(r, func(b stored) bool { return bytes.HasPrefix(h.GetRestore().GetBackup(), b.sum[:]) })
	return source >= 0 && h.GetRestore().GetPhase() == statev1.RestorePhase_RESTORE_PHASE_COMPLETE &&
		(source == len(r)-1 || r.newest().BeganAt.Before(time.Unix(0, h.GetRestoredAt())))
}

// find returns the first record of a shard that matches, or nil. It reads no further, and so checks no checksum.
func (b stored) find(ctx context.Context, s Store, shard uint32, match func(*statev1.Record) bool) (found *statev1.Record, err error) {
	r, err := s.Open(ctx, join(b.folder, fileName(shard)))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	err = scan(r, visitor{other: func(rec *statev1.Record) error {
		if !match(rec) {
			return nil
		}
		found = rec
		return fs.SkipAll
	}})
	if found != nil {
		return found, nil
	}
	return nil, err
}
