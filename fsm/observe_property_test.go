package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// sighting is a record of a source about a job of testdata/observe/job.yaml.
type sighting struct {
	id, from, to string
	mode         statev1.Observation_Mode
	source       string
	// request is empty if each delivery has a new id.
	request string
}

// jobActions has the first action by name between two states of a job.
var jobActions = map[string]string{
	"created active": "fetch", "created cancelled": "cancel", "active completed": "complete", "active created": "expire", "active cancelled": "cancel",
}

// jobBook has the histories of jobs. It sees each record once, and knows nothing of positions.
type jobBook map[string]*bookedJob

type bookedJob struct {
	state string
	steps []string
	last  time.Time
	// pruned is set while only its tombstone is left.
	pruned bool
}

func (j *bookedJob) add(action, to string, fine bool, now time.Time) {
	j.steps, j.state, j.last = append(j.steps, fmt.Sprint(action, " ", to, " ", fine)), to, now
}

func (b jobBook) see(r sighting, now time.Time) {
	j, known := b[r.id], r.to != "odd"
	if j != nil && j.pruned {
		switch {
		case r.mode == statev1.Observation_MODE_FORGET, r.mode == statev1.Observation_MODE_SKIP_UNKNOWN:
			return
		case r.mode != statev1.Observation_MODE_ADOPT:
			j = nil
		case r.to == j.state && cmp.Or(r.from, r.to) == r.to:
			return
		default:
			j.pruned = false
			j.add("__initialisation__", j.state, true, now)
		}
	}
	switch {
	case r.mode == statev1.Observation_MODE_FORGET:
		delete(b, r.id)
		return
	case j == nil && r.mode == statev1.Observation_MODE_SKIP_UNKNOWN, j != nil && r.mode == statev1.Observation_MODE_SNAPSHOT:
		return
	case j == nil:
		j = &bookedJob{}
		b[r.id] = j
		first := cmp.Or(r.from, r.to)
		j.add("__initialisation__", first, first == "created" || first != "odd" && r.mode != statev1.Observation_MODE_BEGINS, now)
	case r.mode == statev1.Observation_MODE_RESYNC:
		if j.state != r.to || r.to != "completed" && r.to != "cancelled" { // it cannot have left these
			j.add("__resync__", r.to, known, now)
		}
	}
	if r.from != "" && r.from != j.state {
		j.add("__missed__", r.from, false, now)
	}
	if action, allowed := jobActions[j.state+" "+r.to]; j.state != r.to {
		j.add(cmp.Or(action, "__unknown__"), r.to, allowed, now)
	}
}

func (b jobBook) prune(now time.Time) {
	for _, j := range b {
		if (j.state == "completed" || j.state == "cancelled") && now.Sub(j.last) > time.Hour {
			j.steps, j.pruned = nil, true
		}
	}
}

func drawSighting(t *rapid.T, ids []string, n int) sighting {
	states := rapid.SampledFrom([]string{"created", "active", "completed", "cancelled", "odd"})
	r := sighting{
		id: rapid.SampledFrom(ids).Draw(t, "id"), to: states.Draw(t, "to"), mode: statev1.Observation_Mode(rapid.IntRange(1, 6).Draw(t, "mode")),
		source: rapid.SampledFrom([]string{"p0", "p1"}).Draw(t, "source"), request: rapid.SampledFrom([]string{"", machinetest.Numbered("event-", n)}).Draw(t, "request"),
	}
	if r.mode <= statev1.Observation_MODE_ADOPT && rapid.Bool().Draw(t, "has from") {
		r.from = states.Draw(t, "from")
	}
	return r
}

// However often a source is read again, from whatever place and however much later, the shard has the histories of a reader that
// saw each record once. In between, instances are pruned and erased, identifiers forgotten, and the shard restored.
func TestRecordsCountOnce(t *testing.T) {
	long.Checks(t, 40)
	install, ids := installFile(t, "job"), []string{"a", "b", "c"}
	rapid.Check(t, func(rt *rapid.T) {
		l, s := newShardLog(rapidTB{t, rt})
		l.Do(install)
		book, sent := jobBook{}, 0
		var source []sighting
		deliver := func(from int) {
			var cmds []*statev1.Command
			for i, r := range source[from:] {
				sent++
				cmds = append(cmds, stepCommand(Key{Namespace: "default", ID: r.id}, "", r.to, &statev1.Step{RequestId: cmp.Or(r.request, machinetest.RequestID(l.Now, sent)), Observation: &statev1.Observation{
					Mode: r.mode, FromState: r.from, Spec: "job", SpecVersion: 1, Position: &typesv1.Position{Source: r.source, Major: uint64(from+i) / 3, Minor: uint64(from+i) % 3, Global: true},
				}}))
			}
			for i, res := range l.Entry(cmds...) {
				if res.Err != nil {
					rt.Fatalf("record %d: %v", from+i, res.Err)
				}
			}
		}
		read := func(rt *rapid.T) {
			source = append(source, drawSighting(rt, ids, len(source)))
			l.Do(install) // any entry lets old tombstones expire
			if id := source[len(source)-1].id; book[id] != nil && book[id].pruned && s.loadRecord(Key{Namespace: "default", ID: id}) == nil {
				delete(book, id)
			}
			book.see(source[len(source)-1], l.Now)
			deliver(len(source) - 1)
		}
		rt.Repeat(map[string]func(*rapid.T){
			"read": read, "read on": read, "read more": read,
			"read again": func(rt *rapid.T) { deliver(rapid.IntRange(0, len(source)).Draw(rt, "from")) },
			"wait": func(rt *rapid.T) {
				l.Now = l.Now.Add(rapid.SampledFrom([]time.Duration{time.Minute, 2 * time.Hour, 500 * time.Hour}).Draw(rt, "time"))
				due, _ := s.Due(l.Now, 100)
				for _, d := range due {
					l.Do(d.Command())
				}
				book.prune(l.Now)
			},
			"erase": func(rt *rapid.T) {
				id := rapid.SampledFrom(ids).Draw(rt, "id")
				l.Do(machinetest.EraseCommand(l.Index, id))
				delete(book, id)
			},
			"restore": func(rt *rapid.T) {
				next := NewShard()
				if err := next.Restore(bytes.NewReader(machinetest.Dump(l, s))); err != nil || machinetest.Hash(l, next) != machinetest.Hash(l, s) {
					rt.Fatalf("the snapshot gives another state: %v", err)
				}
				s, l.Machine = next, next
				s.SetCacheBytes(0)
				// 6 is the least with which no source is forgotten: two marks for each, one for erasures, and one that is free.
				s.highWaterMarks.limit = rapid.SampledFrom([]int{6, MaxSourceMarks}).Draw(rt, "marks")
			},
			"": func(rt *rapid.T) {
				for _, id := range ids {
					if got, want := jobHistory(s, id), cmp.Or(book[id], &bookedJob{}).steps; !slices.Equal(got, want) {
						rt.Fatalf("%s has the history %q, want %q", id, got, want)
					}
				}
			},
		})
	})
}

func jobHistory(s *Shard, id string) (steps []string) {
	v, ok := s.Instance(Key{Namespace: "default", ID: id})
	for seq := uint64(1); ok && seq <= v.Seq; seq++ {
		st, _ := v.Step(seq)
		steps = append(steps, fmt.Sprint(st.Action, " ", st.State, " ", st.Conformance == conformance.OK))
	}
	return steps
}

// rapidTB lets the helpers of a log fail a property, so that it is shrunk.
type rapidTB struct {
	testing.TB
	rt *rapid.T
}

func (t rapidTB) Fatalf(format string, args ...any) { t.rt.Fatalf(format, args...) }
