package deviations

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// replayed is when the first report of a replay is stored, in Unix nanoseconds.
const replayed = int64(1e18)

// datedReport returns a finding about an instance that is named after the time at which the finding happened.
func datedReport(kind typesv1.ReportKind, at, stored int64) *statev1.ReportRecord {
	r := &statev1.ReportRecord{
		Kind: kind, Spec: &statev1.SpecKey{Namespace: "shop", Name: "order", Version: 1}, State: "paid", Time: stored, EventTime: at,
		Step: &statev1.StepRef{Key: &statev1.Key{Id: fmt.Sprint(at)}}, Finding: &typesv1.Finding{Kind: kind, Rule: "r"},
	}
	if kind != ledger.Broken {
		r.EventTime, r.Deadline = 1, at
	}
	return r
}

// listOf returns the only deviation of the ledgers of some shards.
func listOf(ledgers []ledger.Ledger, outline bool) *spexv1.DeviationInfo {
	r := reader{shard: fsm.NewShard(), req: &spexv1.ListDeviationsRequest{Namespace: "shop", Limit: 1, Occurrences: math.MaxInt32}, outline: outline}
	var f triage.ListInput
	for _, l := range ledgers {
		for e := range l.All() {
			part := r.part(e)
			if outline {
				trim(part)
			}
			f.Parts = append(f.Parts, part)
		}
	}
	resp := &spexv1.ListDeviationsResponse{}
	triage.List(resp, r.req, f, time.Unix(0, replayed))
	return resp.List[0]
}

func TestFindingsThatAreStoredInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		kind := rapid.SampledFrom([]typesv1.ReportKind{ledger.Timeout, ledger.Overdue, ledger.Broken}).Draw(t, "kind")
		times := rapid.SliceOfNDistinct(rapid.Int64Range(100, 999), 1, 30, rapid.ID).Draw(t, "times")
		ledgers := []ledger.Ledger{ledger.New(), ledger.New()}
		var ofShard [2][]int64
		for i, at := range times {
			shard := rapid.IntRange(0, 1).Draw(t, "shard")
			ledgers[shard].TakeDated(datedReport(kind, at, replayed+int64(i)))
			ofShard[shard] = append(ofShard[shard], at)
			if len(ofShard[shard]) > 6 { // the first and the five newest stay
				ofShard[shard] = slices.Delete(ofShard[shard], 1, 2)
			}
		}
		kept := slices.Concat(ofShard[:]...)
		first, last := slices.Min(kept), slices.Max(kept)
		for _, outline := range []bool{false, true} {
			d := listOf(ledgers, outline)
			if triage.FirstAt(d) != first || api.UnixNanos(cmp.Or(d.LastEventTime, d.LastTime)) != last {
				t.Fatalf("outline %t: want %d to %d: %v", outline, first, last, d)
			}
			if api.UnixNanos(d.LastStoredTime) != replayed+int64(len(times)-1) {
				t.Fatalf("outline %t: last stored at %v", outline, d.LastStoredTime)
			}
			if kind != ledger.Broken && api.UnixNanos(d.FirstTime) != replayed {
				t.Fatalf("outline %t: first stored at %v", outline, d.FirstTime)
			}
		}
		d := listOf(ledgers, false)
		if d.FirstInstance != fmt.Sprint(first) || d.LastInstance != fmt.Sprint(last) || !strings.Contains(d.Explanation, d.LastInstance) {
			t.Fatalf("want the instances %d and %d: %v", first, last, d)
		}
	})
}

func TestAWithdrawnTimeoutIsNotTheLast(t *testing.T) {
	for withdrawing := range 2 { // after a split, another shard withdraws it
		ledgers := []ledger.Ledger{ledger.New(), ledger.New()}
		for i, at := range []int64{900, 107, 106, 105, 104, 103, 102} {
			ledgers[0].TakeDated(datedReport(ledger.Timeout, at, replayed+int64(i)))
		}
		withdrawal := datedReport(ledger.Timeout, 900, replayed+10)
		withdrawal.Kind = typesv1.ReportKind_REPORT_KIND_WITHDRAWN
		withdrawal.Finding.Withdrawn = true
		ledgers[withdrawing].TakeDated(withdrawal)
		if d := listOf(ledgers, false); triage.FirstAt(d) != 102 || d.LastInstance != "106" {
			t.Errorf("withdrawn on shard %d: %v", withdrawing, d)
		}
	}
}
