package order

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stampOf gives most steps one of a few releases of one sender. No verdict may depend on it.
func stampOf(step *statev1.Step) string {
	n := crc32.ChecksumIEEE([]byte(step.GetRequestId()))
	thread := provenance.InThread("shop", "1") // a story takes its steps in turn
	if n%4 == 0 {
		return string(provenance.OfProcess(&typesv1.Sender{Service: "shop"}, thread, "", nil))
	}
	return string(provenance.OfProcess(&typesv1.Sender{Service: "shop", Release: fmt.Sprint(n % 4)}, thread, fmt.Sprintf("%032x", n), nil))
}

func (m *machines) countStanding(r *statev1.ReportRecord, change int64) {
	if r.GetOrigin().GetDeviates() {
		return
	}
	of, _ := ledger.KeyOf(r)
	key := impact.Key{Namespace: namespace, Spec: of.Spec, Deviation: of.ID()}
	if m.standing == nil {
		m.standing = map[impact.Key]map[string]int64{}
	}
	if m.standing[key] == nil {
		m.standing[key] = map[string]int64{}
	}
	m.standing[key][r.GetStep().GetKey().GetId()] += change
}

// checkImpacts compares the instances and the releases of each deviation with what a watcher of the reports has seen.
func (m *machines) checkImpacts(spec string) {
	for key, standing := range m.standing {
		if key.Spec != spec {
			continue
		}
		var want []string
		var findings int64
		var erased uint64
		for _, id := range slices.Sorted(maps.Keys(standing)) {
			findings += standing[id]
			switch {
			case standing[id] == 0:
			case slices.Contains(m.erased, id):
				erased++
			default:
				want = append(want, id)
			}
		}
		var got []string
		book := impact.NewCounters()
		for _, g := range m.groups {
			cached, _, err := g.leader.Impacts(namespace, spec).Affected(key.Deviation, fsm.Place{}, math.MaxInt)
			m.must(err)
			stored, _, err := g.follower.Impacts(namespace, spec).Affected(key.Deviation, fsm.Place{}, math.MaxInt)
			m.must(err)
			if !slices.Equal(cached, stored) {
				m.Fatalf("%v: the replicas list %v and %v", key, cached, stored)
			}
			for _, place := range stored {
				got = append(got, place.ID)
			}
			if r := g.leader.Impacts(namespace, spec).Record(key.Deviation); r != nil {
				book.Add(r)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			m.Fatalf("%v lists %v, want %v", key, got, want)
		}
		sum := book.Get(key)
		var ofReleases int64
		for _, r := range sum.GetReleases() {
			ofReleases += max(r.Findings, 0)
		}
		if sum.GetNoted() != findings || ofReleases != findings || sum.GetErased() != erased {
			m.Fatalf("%v: want %d findings and %d erased instances", sum, findings, erased)
		}
	}
}
