package backup

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// heirOf restores a backup into a new cluster, whose id follows from its number of shards.
func heirOf(t *testing.T, dir Dir, m *Manifest, shards int) *machines {
	t.Helper()
	c := newMachines(t, shards, m.BeganAt.Add(time.Hour))
	if _, err := Restore(t.Context(), c, dir, m.Name, RestoreOptions{Progress: silent}); err != nil {
		t.Fatal(err)
	}
	return c
}

func damage(t *testing.T, dir Dir, m *Manifest) {
	t.Helper()
	if err := os.WriteFile(dir.String(join(m.Name, ManifestName)), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestChoose(t *testing.T) {
	// Each case adds backups to the first one. It returns the right choice, or the several that the error must name.
	for name, play := range map[string]func(t *testing.T, dir Dir, first *Manifest, old *machines) []*Manifest{
		"one cluster": func(t *testing.T, dir Dir, _ *Manifest, old *machines) []*Manifest {
			return []*Manifest{take(t, old, dir)}
		},
		"two empty replacements": func(t *testing.T, dir Dir, first *Manifest, _ *machines) []*Manifest {
			take(t, newMachines(t, 1, start), dir)
			take(t, newMachines(t, 3, start), dir)
			return []*Manifest{first}
		},
		"a replacement that got a specification": func(t *testing.T, dir Dir, first *Manifest, _ *machines) []*Manifest {
			c := newMachines(t, 1, start)
			c.introduce("order", true)
			return []*Manifest{first, take(t, c, dir)}
		},
		"restored twice": func(t *testing.T, dir Dir, first *Manifest, _ *machines) []*Manifest {
			second := take(t, heirOf(t, dir, first, 1), dir)
			return []*Manifest{take(t, heirOf(t, dir, second, 3), dir)}
		},
		"restored from an earlier backup": func(t *testing.T, dir Dir, first *Manifest, old *machines) []*Manifest {
			take(t, old, dir)
			return []*Manifest{take(t, heirOf(t, dir, first, 1), dir)}
		},
		"a copy of a cluster that goes on": func(t *testing.T, dir Dir, first *Manifest, old *machines) []*Manifest {
			trial := heirOf(t, dir, first, 1)
			old.now = trial.now.Add(time.Hour)
			return []*Manifest{take(t, old, dir), take(t, trial, dir)}
		},
		"the newest is damaged": func(t *testing.T, dir Dir, first *Manifest, old *machines) []*Manifest {
			second := take(t, old, dir)
			damage(t, dir, second)
			return []*Manifest{first, second}
		},
		"an older one is damaged": func(t *testing.T, dir Dir, first *Manifest, old *machines) []*Manifest {
			damage(t, dir, first)
			return []*Manifest{take(t, old, dir)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, first, old := small(t)
			want := play(t, dir, first, old)
			got, _, err := Choose(t.Context(), dir)
			if len(want) == 1 {
				if err != nil || got != want[0].Name {
					t.Errorf("chose %q, %v; want %s", got, err, want[0].Name)
				}
				return
			}
			for _, m := range want {
				if err == nil || !strings.Contains(err.Error(), dir.String(m.Name)) {
					t.Errorf("chose %q, %v; want an error that names %s", got, err, m.Name)
				}
			}
		})
	}
}

func TestPruneTouchesOneCluster(t *testing.T) {
	dir, _, lost := small(t)
	damage(t, dir, take(t, lost, dir))
	dump := start.Add(-100 * time.Hour).Format(stamp) // of another program
	if err := errors.Join(os.Mkdir(dir.String(dump), 0o700), os.WriteFile(dir.String(dump+"/orders.sql"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	next := newMachines(t, 1, start.Add(100*time.Hour))
	first, second := take(t, next, dir), take(t, next, dir)
	if removed, err := PruneCluster(t.Context(), dir, second.ClusterID, 1); err != nil || !slices.Equal(removed, []string{first.Name}) {
		t.Errorf("removed %q, %v; want %s", removed, err, first.Name)
	}
	take(t, next, dir)
	take(t, lost, dir)
	if removed, err := PruneCluster(t.Context(), dir, second.ClusterID, 1); err != nil || !slices.Equal(removed, []string{second.Name}) {
		t.Errorf("removed %q, %v; want %s", removed, err, second.Name)
	}
}
