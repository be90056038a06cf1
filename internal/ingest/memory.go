package ingest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Memos is what a Pipeline needs of a *client.Client to keep the memos of its source.
type Memos interface {
	SetMemo(context.Context, *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error)
	ListMemos(ctx context.Context, source string) ([]*spexv1.Memo, error)
}

// memoLane stands for the calls about memos among the lanes that wait.
const memoLane = lanes + 1

// memory is the source.Memory of a Pipeline.
type memory struct{ p *Pipeline }

// Recall implements source.Memory.
func (m memory) Recall(ctx context.Context) ([]source.Memo, error) {
	return m.recallOf(ctx, m.p.sourceName())
}

// recallOf returns the memos of the source with a name.
func (m memory) recallOf(ctx context.Context, name string) (memos []source.Memo, err error) {
	err = m.persist(ctx, func(ctx context.Context) error {
		kept, err := m.p.Memos.ListMemos(ctx, name)
		for _, k := range kept {
			memos = append(memos, source.Memo{Key: k.GetKey(), Revision: k.GetRevision(), Content: k.GetContent()})
		}
		return err
	})
	return memos, err
}

// Keep implements source.Memory.
func (m memory) Keep(ctx context.Context, memo source.Memo) error {
	req := &spexv1.SetMemoRequest{
		Source: m.p.sourceName(), Specs: m.p.specNames(), Memo: &spexv1.Memo{Key: memo.Key, Revision: memo.Revision, Content: memo.Content},
	}
	var resp *spexv1.SetMemoResponse
	err := m.persist(ctx, func(ctx context.Context) (err error) {
		resp, err = m.p.Memos.SetMemo(ctx, req)
		return err
	})
	if resp.GetSuperseded() {
		return source.ErrSuperseded
	}
	return err
}

// persist repeats a call until the cluster of the run has answered it, or has refused it for good.
func (m memory) persist(ctx context.Context, call func(context.Context) error) error {
	return m.persistFor(ctx, startPatience, call)
}

// persistFor is persist for a call that may take some time.
func (m memory) persistFor(ctx context.Context, patience time.Duration, call func(context.Context) error) error {
	defer m.p.noteWait(memoLane, nil)
	for {
		brief, cancel := context.WithTimeout(ctx, patience)
		err := m.p.recognise(brief)
		if err == nil {
			err = call(brief)
		}
		cancel()
		switch {
		case err == nil, errors.Is(err, errOtherCluster):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, client.ErrInvalidArgument), errors.Is(err, client.ErrLimitExceeded):
			return fmt.Errorf("keep the memo of the source in Spex: %w", err)
		}
		if m.p.noteWait(memoLane, err); signal.Sleep(ctx, retryEvery) != nil {
			return ctx.Err()
		}
	}
}
