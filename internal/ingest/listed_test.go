package ingest

import (
	"context"
	"testing"
	"testing/synctest"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// lastMemo keeps the memo that it has got last.
type lastMemo struct{ memos []*spexv1.Memo }

func (m *lastMemo) SetMemo(_ context.Context, req *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error) {
	m.memos = []*spexv1.Memo{req.Memo}
	return &spexv1.SetMemoResponse{}, nil
}

func (m *lastMemo) ListMemos(context.Context, string) ([]*spexv1.Memo, error) { return m.memos, nil }

func TestOnlyWhatSpexHasCountedIsLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var memo lastMemo
		for i, run := range []struct {
			cluster       string
			away          bool
			records, want int
		}{
			{"first", true, 3, 0},
			{"first", false, 3, 3},
			{"first", false, 5, 2},
			{"restored", false, maxListed + 1, maxListed + 1},
			{"restored", false, maxListed + 1, 1},
		} {
			r := newRig(t, "")
			h := r.listen()
			h.away = func() bool { return run.away }
			r.id, r.Memos = run.cluster, &memo
			r.start(run.records, false, func(int) string { return `{"id":1}` })
			err := <-r.ended
			if got := h.byReason()["bad_record"]; got != run.want || (err != nil) != run.away {
				t.Errorf("run %d has counted %d records, want %d: %v", i, got, run.want, err)
			}
		}
		if size := len(memo.memos[0].Content); size > 64<<10 {
			t.Errorf("the memo has %d bytes", size)
		}
	})
}
