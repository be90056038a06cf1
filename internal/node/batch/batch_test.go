package batch

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/machine"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func drawSteps(t *rapid.T) []*spexv1.TransitionRequest {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{
			Id: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "id"), ExpectedSeq: rapid.Uint64Range(0, 4).Draw(t, "seq"),
			Action: rapid.SampledFrom([]string{"good", "good", "good", "malformed", "refused"}).Draw(t, "action"),
		}
	}), 0, 12).Draw(t, "steps")
}

// lengths is a shard that only counts the steps of its instances.
type lengths map[machine.Key]uint64

func (l lengths) next(key machine.Key) uint64 { return l[key] + 1 }

func (l lengths) apply(wave []*Step) error {
	succeeded := map[uint64]bool{0: true}
	for _, s := range wave {
		if !succeeded[s.NeedsLink] {
			continue
		}
		if want := s.Request.ExpectedSeq; s.Request.Action != "good" || want != 0 && want != l.next(s.Key()) || s.Behind != nil && s.Behind.Err != nil {
			s.Err = &typesv1.ErrorDetail{}
			continue
		}
		l[s.Key()]++
		succeeded[s.Link] = true
		s.Response = &spexv1.StepResponse{Seq: l[s.Key()]}
	}
	return nil
}

func TestBatchIsOneStepAfterAnother(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		requests := drawSteps(t)
		got, shard, refused := Of(requests...), lengths{}, 0
		passed := Sift(got, func(s *Step) *typesv1.ErrorDetail {
			if s.Request.Action == "malformed" {
				return &typesv1.ErrorDetail{}
			}
			return nil
		}, func(out []*Step) { refused += len(out) })
		inEntries := func(wave []*Step) error {
			for entry := range slices.Chunk(wave, rapid.IntRange(1, len(wave)).Draw(t, "steps of an entry")) {
				_ = shard.apply(entry)
			}
			return nil
		}
		if err := InWaves(passed, shard.next, inEntries); err != nil || len(passed)+refused != len(got) {
			t.Fatalf("%d passed and %d were refused: %v", len(passed), refused, err)
		}
		naive, failed := lengths{}, map[machine.Key]bool{}
		for i, want := range Of(requests...) {
			if !failed[want.Key()] {
				_ = naive.apply([]*Step{want})
				failed[want.Key()] = want.Err != nil
			}
			if got[i].Response.GetSeq() != want.Response.GetSeq() || (got[i].Err != nil) != failed[want.Key()] {
				t.Fatalf("step %d: got %v, want %v", i, got[i].Result(), want.Response)
			}
		}
	})
}

func TestIndependent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steps, seen := Of(drawSteps(t)...), map[*Step]int{}
		for _, part := range Independent(steps) {
			instances := map[machine.Key]bool{}
			for _, s := range part {
				seen[s]++
				instances[s.Key()] = true
			}
			if len(instances) != len(part) {
				t.Fatalf("one batch has %v", Requests(part))
			}
		}
		if i := slices.IndexFunc(steps, func(s *Step) bool { return seen[s] != 1 }); i >= 0 {
			t.Fatalf("step %d is in %d batches", i, seen[steps[i]])
		}
	})
}

func TestASplitDividesNoInstanceOfABatch(t *testing.T) {
	steps := Of(&spexv1.TransitionRequest{Id: "moves"}, &spexv1.TransitionRequest{Id: "stays"}, &spexv1.TransitionRequest{Id: "moves"})
	var splits uint64
	place := func(s *Step) (uint32, *typesv1.ErrorDetail) {
		if s.Request.Id == "stays" {
			splits++
			return 1, nil
		}
		return 1 + uint32(splits), nil
	}
	var got []uint32
	for _, s := range Place(steps, place, func() uint64 { return splits }, Ignore) {
		got = append(got, s.Shard)
	}
	if !slices.Equal(got, []uint32{2, 1, 2}) {
		t.Errorf("the steps go to the shards %v", got)
	}
}

func TestSeparateKeepsAnInstanceTogether(t *testing.T) {
	a, b := &spexv1.TransitionRequest{Id: "a"}, &spexv1.TransitionRequest{Id: "b"}
	steps, asked := Of(a, b, a, b, a), 0
	selected, others := Separate(steps, func(machine.Key) bool {
		asked++
		return asked == 3
	})
	if !slices.Equal(selected, []*Step{steps[0], steps[2], steps[4]}) || !slices.Equal(others, []*Step{steps[1], steps[3]}) {
		t.Errorf("got %v and %v", Requests(selected), Requests(others))
	}
}
