package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/storage/snapshot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A backup whose checksums are right, but whose files do not have each slot once, is neither verified nor restored.
func TestEachSlotExactlyOnce(t *testing.T) {
	var child bytes.Buffer
	if _, err := snapshot.NewView(0, func(emit func(*statev1.Record) error) error {
		origin := &statev1.Split{Parent: 1, Child: 3, First: 4096, End: 8192, Index: 1}
		return emit(&statev1.Record{Kind: &statev1.Record_ShardHeader{ShardHeader: &statev1.ShardHeader{Origin: origin}}})
	}).WriteTo(&child); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		// change gets the states by their shards.
		change func(m *Manifest, states map[uint32][]byte)
		says   string
		// begins is set if only the reading of the instances shows the fault.
		begins bool
	}{
		"the first shard is missing": {says: "no shard has the slots 0 to 8191", change: func(m *Manifest, _ map[uint32][]byte) { m.Files = m.Files[1:] }},
		"the last shard is missing":  {says: "no shard has the slots 8192 to 16383", change: func(m *Manifest, _ map[uint32][]byte) { m.Files = slices.Delete(m.Files, 1, 2) }},
		"a child beside its undivided parent": {says: "the shards 1 and 3 both have slot 4096", change: func(m *Manifest, states map[uint32][]byte) {
			m.Files, states[3] = slices.Insert(m.Files, 1, File{Name: fileName(3), Shard: 3}), child.Bytes()
		}},
		"a child in the place of its parent": {says: "it has the slots 4096 to 8191, but its manifest names 0 to 8191", change: func(_ *Manifest, states map[uint32][]byte) {
			states[1] = child.Bytes()
		}},
		"instances of other slots": {says: "and its shard has the slots", begins: true, change: func(_ *Manifest, states map[uint32][]byte) {
			states[1], states[2] = states[2], states[1]
		}},
		"no shard": {says: "the header of a shard", change: func(_ *Manifest, states map[uint32][]byte) { states[1] = states[0] }},
	} {
		t.Run(name, func(t *testing.T) {
			whole, m, _ := small(t)
			states := statesOf(t, whole, m)
			c.change(m, states)
			dir := rewrite(t, m, states)
			if _, err := Verify(t.Context(), dir, "", silent); err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("verify: %v", err)
			}
			next := newMachines(t, 3, start)
			if _, err := Restore(t.Context(), next, dir, "", RestoreOptions{Progress: silent}); err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("restore: %v", err)
			}
			if got := next.catalog.Restored(); (got != nil) != c.begins || got != nil && !loading(got) {
				t.Errorf("the cluster has the restore %v", got)
			}
		})
	}
}

func statesOf(t *testing.T, dir Dir, m *Manifest) map[uint32][]byte {
	t.Helper()
	states := map[uint32][]byte{}
	for _, f := range m.Files {
		var err error
		if states[f.Shard], err = os.ReadFile(dir.String(join(m.Name, f.Name))); err != nil {
			t.Fatal(err)
		}
	}
	return states
}

// rewrite stores states as a backup, with the checksums that they have.
func rewrite(t *testing.T, m *Manifest, states map[uint32][]byte) Dir {
	t.Helper()
	dir := Dir(t.TempDir())
	put := func(name string, data []byte) {
		if err := os.WriteFile(dir.String(name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i, f := range m.Files {
		sum := sha256.Sum256(states[f.Shard])
		m.Files[i].Bytes, m.Files[i].SHA256 = int64(len(states[f.Shard])), hex.EncodeToString(sum[:])
		put(f.Name, states[f.Shard])
	}
	data, err := m.encode()
	if err != nil {
		t.Fatal(err)
	}
	put(ManifestName, data)
	return dir
}

func TestAManifestWithoutSlotsIsRestored(t *testing.T) {
	dir, m, _ := small(t)
	if data, err := m.encode(); err != nil || !bytes.Contains(data, []byte(`"slots"`)) || m.Format != format {
		t.Errorf("a new manifest: %s, %v", data, err)
	}
	m.Format = formatNumbered
	for i := range m.Files {
		m.Files[i].Slots = nil
	}
	data, err := m.encode()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir.String(join(m.Name, ManifestName)), data, 0o600); err != nil {
		t.Fatal(err)
	}
	mustRestore(t, newMachines(t, 3, start), dir, m, RestoreOptions{})
}

// Verify lets a machine judge each state, beyond checksums and slots.
func TestVerifyFindsWhatNoNodeWouldLoad(t *testing.T) {
	whole, m, _ := small(t)
	states := statesOf(t, whole, m)
	for shard := uint32(1); shard <= 2; shard++ {
		var rest bytes.Buffer
		if _, err := snapshot.NewView(0, func(emit func(*statev1.Record) error) error {
			return snapshot.Read(bytes.NewReader(states[shard]), func(raw []byte) error {
				return snapshot.Decode(raw, func(r *statev1.Record) error {
					if r.GetSpec() != nil || r.GetModel() != nil {
						return nil
					}
					return emit(r)
				})
			})
		}).WriteTo(&rest); err != nil {
			t.Fatal(err)
		}
		states[shard] = rest.Bytes()
	}
	if _, err := Verify(t.Context(), rewrite(t, m, states), "", silent); err == nil || !strings.Contains(err.Error(), "a specification that the snapshot does not have") {
		t.Error(err)
	}
}
