package fsm

import (
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"
	"weak"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The tombstone of an instance must not keep its memory.
func TestATombstoneFreesItsInstance(t *testing.T) {
	key := Key{Namespace: "default", ID: "a"}
	for name, end := range map[string]func(*tills){
		"deleted":   func(w *tills) { w.Do(deleteCommand(key, &statev1.DeleteInstance{RequestId: "delete"})) },
		"forgotten": func(w *tills) { w.Do(seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_FORGET})) },
		"pruned":    func(w *tills) { w.wait(2 * time.Hour) },
	} {
		for _, packed := range []bool{false, true} {
			w := newTills(t, byName+"prune_timeout: 1h\nprunable_states: all\n")
			w.Do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: 1, RequestId: "begin", Meta: map[string]string{"note": strings.Repeat("x", 4000)}}))
			if packed {
				w.reload()
			}
			note := weak.Make(unsafe.StringData(w.s.loadRecord(key).Live.Meta.Map()["note"]))
			end(w)
			runtime.GC()
			if rec := w.s.loadRecord(key); rec == nil || rec.Live != nil || note.Value() != nil {
				t.Errorf("%s, packed %t: the record is %+v, and the metadata is at %p", name, packed, rec, note.Value())
			}
		}
	}
}

// After a checkpoint an open record has its metadata twice, and both count.
func TestLargeMetadataStaysWithinTheCache(t *testing.T) {
	const limit, note = 100_000, 8000
	w := newTills(t, byName)
	w.s.SetCacheBytes(limit)
	for i := range 60 {
		meta := map[string]string{"note": strings.Repeat("x", note)}
		w.Do(initCommand(Key{Namespace: "default", ID: strings.Repeat("a", i+1)}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, Meta: meta}))
	}
	held := 0
	for _, c := range w.s.records.Cache {
		if held += len(c.Packed); c.Open != nil {
			held += note
		}
	}
	if held == 0 || held > limit {
		t.Errorf("the cache holds %d bytes of metadata, and its limit is %d", held, limit)
	}
}

// A position changes in place, but not in a view that a reader has taken before.
func TestAViewKeepsItsPosition(t *testing.T) {
	key, w := Key{Namespace: "default", ID: "a"}, newTills(t, byName)
	w.Do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: 1}))
	var views []*InstanceView
	for major := range uint64(3) {
		w.Do(seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Position: &typesv1.Position{Source: "s", Major: major + 1}}))
		v, _ := w.s.Instance(key)
		views = append(views, v)
	}
	for i := range views {
		if got := views[i].Positions(); len(got) != 1 || got[0].GetMajor() != uint64(i+1) {
			t.Errorf("view %d has %v", i, got)
		}
	}
}
