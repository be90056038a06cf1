package settle

import (
	"strconv"
	"testing"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func accusation(n int) *spexv1.Report {
	return &spexv1.Report{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Instance: strconv.Itoa(n), Seq: 2, DeviationId: "a", Revisable: true}
}

func withdrawal(n int) *spexv1.Report {
	r := accusation(n)
	r.Kind, r.Finding, r.Revisable = typesv1.ReportKind_REPORT_KIND_WITHDRAWN, &typesv1.Finding{Kind: r.Kind, Withdrawn: true}, false
	return r
}

func TestAStormBeyondTheRoomLeavesOnlyWhatStands(t *testing.T) {
	const storm = maxExact + 100
	var q Queue
	take := func(r *spexv1.Report) {
		if !q.Take(r, time.Time{}) {
			t.Fatalf("%v counts at once", r)
		}
	}
	for n := range storm {
		take(accusation(n))
	}
	if n := len(q.exact) + len(q.counted); n != maxExact+1 {
		t.Errorf("the queue has %d entries", n)
	}
	for n := range storm {
		if n != maxExact+7 {
			take(withdrawal(n))
		}
	}
	take(accusation(3))
	got := q.Release(func(*WaitingFinding) bool { return true })
	if len(got) != 2 || got[0].Count != 1 || got[0].Report.GetInstance() != "" || got[1].Report.GetInstance() != "3" {
		t.Errorf("released %v", got)
	}
	if q.Take(withdrawal(3), time.Time{}) {
		t.Error("the withdrawal of a released finding is kept back")
	}
}
