package fsm_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/snapshot"
	"github.com/spexio/spex/internal/node/deviations"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file compares the replicas of a life: their states, and their responses to reads.

var namespaces = []string{"shop", "default"}

// audit compares the replicas, and balances the books. It is an event like any other, since reads leave traces in caches.
func (l *life) audit() {
	l.sameState(0, l.twin.Snapshot(), l.bytesOf(l.catalog.Snapshot()))
	if got, want := l.text(l.twin.Models()), l.text(l.catalog.Models()); got != want {
		l.failf("the catalogs list other models:\n   got %s\n  want %s", got, want)
	}
	for _, g := range l.shards {
		state, want := l.bytesOf(g.memory.Snapshot()), l.readShard(g.memory)
		for i, c := range g.stored {
			l.sameState(g.id, c.Snapshot(), state)
			if diff := differences(l.readShard(c.Shard), want); diff != "" {
				l.failf("replica %d of shard %d differs from the one in memory in%s", i+1, g.id, diff)
			}
		}
		if g.memory.LostReports() > 0 {
			l.seen[reportsLost]++
		}
	}
	namespace := pick(l, namespaces...)
	diff := differences(l.readList(2, namespace), l.readList(0, namespace))
	if diff != "" && l.books.exact { // after an upgrade, an index knows less about the instances that its replica has not written again
		l.failf("the list of deviations depends on the replicas in%s", diff)
	}
	l.comparePages(namespace)
	l.balance()
}

func (l *life) sameState(shard uint32, s fsm.Snapshot, want *bytes.Buffer) {
	got := l.bytesOf(s)
	if bytes.Equal(got.Bytes(), want.Bytes()) {
		return
	}
	records := func(b *bytes.Buffer) map[string]int {
		all := map[string]int{}
		l.must(snapshot.Read(b, func(raw []byte) error {
			return snapshot.Decode(raw, func(r *statev1.Record) error {
				all[r.String()]++
				return nil
			})
		}))
		return all
	}
	l.failf("the replicas of shard %d have diverged in%s", shard, differences(records(got), records(want)))
}

// text returns the exported fields of values. An empty list is the same as none.
func (l *life) text(values ...any) string {
	data, err := json.Marshal(values)
	l.must(err)
	return string(bytes.ReplaceAll(data, []byte("[]"), []byte("null")))
}

// responses returns the results of an entry as their callers get them.
func (l *life) responses(results []fsm.Result) string {
	var values []any
	for _, res := range results {
		switch step, isStep := res.Value.(*fsm.StepResult); {
		case res.Err != nil:
			values = append(values, res.Err.Detail())
		case isStep:
			values = append(values, api.StepResponse(0, step))
		default:
			values = append(values, res.Value)
		}
	}
	return l.text(values...)
}

// readShard returns the responses of a replica by their questions. The indexes must agree with the instances.
func (l *life) readShard(s *fsm.Shard) map[string]string {
	read := map[string]string{"stats": l.text(s.Stats(), s.Specs()), "cases": l.text(s.Cases(fsm.StepRef{}, 10))}
	for _, ahead := range []time.Duration{0, time.Hour} {
		due, _ := s.Due(l.now.Add(ahead), 1000)
		read[fmt.Sprint("due in ", ahead)] = l.text(due, s.Unreported(l.now.Add(ahead), l.catalog.Horizon()))
	}
	for _, m := range l.catalog.Models() {
		read[fmt.Sprint("droppable ", m.Key)] = fmt.Sprint(s.Droppable(m.Key))
	}
	l.must(s.Err())
	for _, namespace := range namespaces {
		var existing []string
		for _, key := range keysOf(namespace) {
			if v, exists := s.Instance(key); exists {
				existing = append(existing, key.ID)
				read[key.ID] = l.readInstance(s, v)
			}
		}
		counted := 0
		for _, c := range s.CountStates(namespace, "") {
			counted += c.Instances
		}
		if found := searchByID(s, namespace, fsm.Only{}); counted != len(existing) || !slices.Equal(found, existing) {
			l.failf("%v exist, but a search finds %v, and %d are counted", existing, found, counted)
		}
		for i, only := range []fsm.Only{{Created: true}, {OffModel: true}, {Overdue: true}, {Findings: true}, {Unfinished: true}} {
			read[fmt.Sprint("search ", i, " in ", namespace)] = fmt.Sprint(searchByID(s, namespace, only), searchByTime(s, namespace, only))
		}
	}
	l.must(s.Err())
	return read
}

// readInstance also reads through views with one step or none, as the API does.
func (l *life) readInstance(s *fsm.Shard, v *fsm.InstanceView) string {
	if v.FirstKept > 1 {
		l.seen[historyCut]++
	}
	bare, _, _ := s.InstanceWith(v.Key, nil)
	values := []any{api.Instance(0, bare), v.InOrder()}
	for seq := v.Seq; seq >= max(v.FirstKept, 1) && v.Seq-seq < 12; seq-- {
		page := v
		if seq%4 == 0 {
			page, _, _ = s.InstanceWith(v.Key, func(_, _ uint64) (from, through uint64) { return seq, seq })
		}
		step, _ := page.Step(seq)
		if step.Place > v.Seq && l.books.exact {
			l.failf("step %d of %s has no place", seq, v.Key.ID)
		}
		for _, f := range step.Findings.List() {
			l.seen[f.Rule+" "+f.Kind.String()]++
		}
		values = append(values, api.Step(step))
	}
	return l.text(values...)
}

func searchByID(s *fsm.Shard, namespace string, only fsm.Only) (ids []string) {
	for after, more := "", true; more; {
		var page []fsm.Candidate
		page, after, more = s.Search(namespace, "", "", after, only, 4)
		for _, c := range page {
			ids = append(ids, c.Key.ID)
		}
	}
	return ids
}

func searchByTime(s *fsm.Shard, namespace string, only fsm.Only) (ids []string) {
	for after, more := (fsm.Place{}), true; more; {
		var page []fsm.Candidate
		page, after, more = s.Latest(namespace, "", "", only, after, 4)
		for _, c := range page {
			ids = append(ids, c.Key.ID)
		}
	}
	return ids
}

// deviations returns the service of a node that has the nth replica of each shard.
func (l *life) deviations(n int) deviations.Service {
	return deviations.Service{
		Catalog: l.catalog, Now: func() time.Time { return l.now }, Propose: l.changeCatalog,
		Ask: func(_ context.Context, req *spexv1.ListDeviationsRequest) (all deviations.Answers) {
			for _, g := range l.shards {
				all.Shards = append(all.Shards, deviations.OfShard(g.replicas()[n], l.catalog, req, math.MaxInt, l.now))
			}
			return all
		},
		Probe: func(ctx context.Context, req *peerv1.ProbeRequest) (all deviations.Probes) {
			for _, g := range l.shards {
				resp, err := deviations.ProbeShard(ctx, g.replicas()[n], req, l.now)
				l.must(err)
				all.Shards = append(all.Shards, resp)
			}
			return all
		},
	}
}

func (l *life) list(service deviations.Service, namespace string) *spexv1.ListDeviationsResponse {
	return service.List(l.t.Context(), &spexv1.ListDeviationsRequest{Namespace: namespace, OnlyList: true, Limit: api.MaxDeviations})
}

// readList returns the lines of the list of deviations that the nth replicas give, each with the instances that it affects.
func (l *life) readList(n int, namespace string) map[string]string {
	list := l.list(l.deviations(n), namespace)
	read := map[string]string{"accounts": l.text(list.GetAccounts())}
	for _, d := range list.GetList() {
		read[d.GetId()] = fmt.Sprintln(d.GetKind(), d.GetState(), d.GetCount(), d.GetExplanation())
		for _, g := range l.shards {
			affected, _, err := g.replicas()[n].Impacts(namespace, d.GetSpec()).Affected(d.GetId(), fsm.Place{}, math.MaxInt)
			l.must(err)
			read[d.GetId()] += fmt.Sprint(affected)
		}
	}
	for _, b := range list.GetBlindSpots() {
		read[b.GetKind()+" "+b.GetId()] = fmt.Sprint(b.GetCount())
	}
	return read
}
