package backup

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"
)

// abandoned is how much older than the newest whole backup one without a manifest is, if nobody works on it any more.
const abandoned = 24 * time.Hour

// PruneCluster removes the oldest whole backups of one cluster until keep are left, and what is left of backups that were
// not completed. It returns the names of those that it removed, also with an error. It leaves all else alone: backups of
// other clusters, and those whose manifest does not say whose they are. A partial backup never takes the place of a whole one.
func PruneCluster(ctx context.Context, s Store, clusterID string, keep int) (removed []string, err error) {
	files, err := s.List(ctx, "")
	if err != nil {
		return nil, err
	}
	backups, err := readManifests(ctx, s, wholeIn(files))
	if err != nil {
		return nil, err
	}
	var own series
	for _, b := range backups {
		if b.err == nil && b.ClusterID == clusterID {
			own = append(own, b)
		}
	}
	if len(own) == 0 {
		return nil, nil
	}
	newest, _ := timeOf(own.newest().folder + "/")
	old := append(leftovers(files, newest.Add(-abandoned)), own.surplus(keep)...)
	slices.Sort(old)
	for _, name := range old {
		if err := removeAll(ctx, s, name); err != nil {
			return removed, err
		}
		removed = append(removed, name)
	}
	return removed, nil
}

// surplus lists the backups of which at least keep later ones have all the slots.
func (r series) surplus(keep int) (names []string) {
	for i, b := range r {
		better := 0
		for _, later := range r[i+1:] {
			lacksMore := slices.ContainsFunc(later.Missing, func(m Missing) bool { return !slices.Contains(b.Missing, m) })
			if !lacksMore {
				better++
			}
		}
		if better >= keep {
			names = append(names, b.folder)
		}
	}
	return names
}

// unfinishedFile matches the files that a backup has before it is complete.
var unfinishedFile = regexp.MustCompile(`^((catalog|shard-\d+)\.snapshot(\.partial)?|manifest\.json\.partial)$`)

// leftovers lists the backups that began before a time, and were not completed. Other programs name folders after the
// time too, so a folder with any other file is none.
func leftovers(files map[string]int64, before time.Time) (names []string) {
	stays := map[string]bool{}
	for file := range files {
		if at, ok := timeOf(file); ok && at.Before(before) {
			folder, rest, _ := strings.Cut(file, "/")
			stays[folder] = stays[folder] || !unfinishedFile.MatchString(rest)
		}
	}
	for folder := range stays {
		if !stays[folder] {
			names = append(names, folder)
		}
	}
	return names
}

// removeAll removes a backup. Without its manifest, what is left of it is no backup.
func removeAll(ctx context.Context, s Store, name string) error {
	if err := s.Remove(ctx, join(name, ManifestName)); err != nil {
		return err
	}
	files, err := s.List(ctx, name)
	if err != nil {
		return err
	}
	for file := range files {
		if err := s.Remove(ctx, file); err != nil {
			return err
		}
	}
	return nil
}
