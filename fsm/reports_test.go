package fsm

import (
	"bytes"
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The setting of the cluster reaches a shard through its log. The shard drops surplus reports at once. The
// setting and the ids of the dropped reports survive a snapshot.
func TestReportRetentionIsReplicated(t *testing.T) {
	l, s := newShardLog(t)
	for range 300 {
		s.judge.Report(&statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	set := func(n uint64) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_SetRetention{SetRetention: &statev1.SetRetention{Reports: n}}}
	}
	l.Do(set(200))
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, set(MinReportRetention-1))
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, set(MaxReportRetention+1))
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	for name, m := range map[string]*Shard{"applied": s, "restored": restored} {
		p := m.Reports(0, ReportFilter{}, 1000)
		if len(p.Reports) != 200 || p.Reports[0].GetId() != 101 || len(p.Gaps) != 1 || p.Gaps[0].Through != 100 || m.Retention().ReportRetention != 200 || m.LastReport() != 300 {
			t.Errorf("%s: %d reports from %v, gaps %+v, retention %d, last %d", name, len(p.Reports), p.Reports[0].GetId(), p.Gaps, m.Retention().ReportRetention, m.LastReport())
		}
	}
	if machinetest.Hash(t, s) != machinetest.Hash(t, restored) {
		t.Error("the restored state has another hash")
	}
}
