package inproc

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func (d depot) batch(steps ...*spexv1.TransitionRequest) []*spexv1.TransitionResult {
	d.Helper()
	results, err := d.cl.TransitionBatch(testContext(d), steps)
	if err != nil {
		d.Fatal(err)
	}
	return results
}

// drawParcel returns steps of one parcel without its id. Some are late, repeated, held, forbidden or refused.
func drawParcel(random *rand.Rand) (steps []*spexv1.TransitionRequest) {
	rarely := func() bool { return random.IntN(8) == 0 }
	for i, action := range []string{"", "pack", "send", "weigh", "bill", "weigh"} {
		s := &spexv1.TransitionRequest{Action: action, RequestId: fmt.Sprint("r", i)}
		if i == 0 {
			s.Spec, s.Begins = "parcel", true
		}
		if !rarely() {
			s.EventTime = timestamppb.New(time.Now().Add(time.Duration(2*i-20) * time.Second))
		}
		if i > 0 && random.IntN(2) == 0 {
			s.After = []string{"__initialisation__"}
		}
		if rarely() {
			s.RequestId = "r1"
		}
		if !rarely() {
			steps = append(steps, s)
		}
		if rarely() {
			steps = append(steps, proto.CloneOf(s))
		}
	}
	for i := 1; i < len(steps); i++ {
		if rarely() {
			steps[i-1], steps[i] = steps[i], steps[i-1]
		}
	}
	return steps
}

func outcomeOf(r *spexv1.TransitionResult) string {
	if e := r.GetError(); e != nil {
		return fmt.Sprint(e.GetReason(), " skipped:", strings.Contains(e.GetMessage(), "an earlier step of the same instance failed"))
	}
	s := r.GetResponse()
	return fmt.Sprintf("%d %s %s %v late:%t repeated:%t withdraws:%v", s.Seq, s.State, s.Conformance, s.Effect, s.Late, s.Duplicate, s.WithdrawnSeqs)
}

func TestTheStepsOfAnInstanceShareAnEntryAndKeepTheirResults(t *testing.T) {
	long.InGate(t)
	inDepot(t, 3, 0, func(d depot) {
		random := rand.New(rand.NewPCG(seed.First(), 0))
		var seen strings.Builder
		for n := range 150 {
			steps := drawParcel(random)
			var want []string
			skipped := ""
			for _, s := range steps {
				if skipped != "" {
					want = append(want, skipped)
					continue
				}
				s.Id = fmt.Sprint("apart-", n)
				result := d.batch(s)[0]
				want = append(want, outcomeOf(result))
				if e := result.GetError(); e != nil {
					skipped = fmt.Sprint(e.GetReason(), " skipped:true")
				}
			}
			for _, s := range steps {
				s.Id = fmt.Sprint("together-", n)
			}
			entries := map[uint64]bool{}
			for i, result := range d.batch(steps...) {
				if got := outcomeOf(result); got != want[i] {
					d.Fatalf("step %d of %v: got %s, want %s", i, steps, got, want[i])
				}
				if resp := result.GetResponse(); resp != nil {
					entries[resp.GetIndex()] = true
				}
			}
			if len(entries) > 1 {
				d.Fatalf("%v took %d entries", steps, len(entries))
			}
			fmt.Fprintln(&seen, want)
		}
		for _, kind := range []string{"skipped:true", "late:true", "repeated:true", "pending", "forbidden"} {
			if !strings.Contains(seen.String(), kind) {
				d.Errorf("no step was %s", kind)
			}
		}
	})
}

func TestStepsWithoutEventTimesInOneEntryComeOneAfterAnother(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		const text = `{name: page, model: specification, transitions: [[draft, edit, draft], [draft, review, draft], [draft, print, done]],
  rules: [{name: reviewed, action: print, require: last.review.time > last.edit.time}]}`
		if _, err := d.cl.ApplyYAML(testContext(d), "page.yaml", []byte(text)); err != nil {
			d.Fatal(err)
		}
		for actions, want := range map[string]string{"edit review print": "ok", "review edit print": "forbidden"} {
			steps := []*spexv1.TransitionRequest{{Id: actions, Spec: "page", Begins: true}}
			for action := range strings.FieldsSeq(actions) {
				steps = append(steps, &spexv1.TransitionRequest{Id: actions, Action: action})
			}
			if got := d.batch(steps...)[3]; got.GetResponse().GetConformance() != want {
				d.Errorf("%s: got %v, want %s", actions, got, want)
			}
		}
	})
}

func TestTheStepsOfAnInstanceMayExceedAnEntry(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		d.did("heavy", time.Now().Add(-time.Minute), "begin", "pack", "send")
		steps := make([]*spexv1.TransitionRequest, 1000)
		for i := range steps {
			steps[i] = &spexv1.TransitionRequest{Id: "heavy", Action: "weigh", Data: map[string]string{"note": strings.Repeat("x", 500)}}
		}
		entries := map[uint64]bool{}
		for i, result := range d.batch(steps...) {
			if result.GetResponse().GetSeq() != uint64(4+i) {
				d.Fatalf("step %d got %v", i, result)
			}
			entries[result.GetResponse().GetIndex()] = true
		}
		if len(entries) < 2 || len(entries) > 5 {
			d.Errorf("the steps took %d entries", len(entries))
		}
	})
}
