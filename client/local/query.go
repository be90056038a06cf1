package local

import (
	"context"
	"sync"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// deletePage is how many instances one request deletes.
	deletePage = 1000
	// deleters is how many goroutines delete concurrently, so that they share writes to
	// the disk.
	deleters = 64
)

// DeleteMatching examines a page of the instances and deletes those that match, unless
// they take another step first.
func (e *engine) DeleteMatching(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
	if err := api.CheckDeleteMatching(req); err != nil {
		return nil, clientError(err)
	}
	after, err := openToken(deletionToken, req.PageToken)
	if err != nil {
		return nil, clientError(err)
	}
	if err := e.checkOpen(); err != nil {
		return nil, clientError(err)
	}
	resp, matched, err := e.reader.Matching(ctx, req, string(after), deletePage)
	if err := e.checkReads(err); err != nil {
		return nil, err
	}
	resp.NextPageToken = sealNext(deletionToken, resp.NextPageToken)
	if req.DryRun {
		return resp, nil
	}
	resp.Deleted, err = e.deleteAll(ctx, matched)
	if err != nil {
		return nil, clientError(err)
	}
	resp.MovedOn = resp.Matched - resp.Deleted
	return resp, nil
}

// deleteAll deletes the instances of list that have taken no step since they were read, and
// returns how many it deleted.
func (e *engine) deleteAll(ctx context.Context, list []*fsm.InstanceView) (deleted uint64, failed error) {
	var work sync.WaitGroup
	var mu sync.Mutex // guards the results
	for w := range min(deleters, len(list)) {
		work.Go(func() {
			for i := w; i < len(list); i += deleters {
				value, err := e.write(ctx, api.DeleteUnmoved(list[i]))
				mu.Lock()
				if err != nil && failed == nil {
					failed = err
				}
				if err == nil && value.(*fsm.DeleteResult).Deleted {
					deleted++
				}
				mu.Unlock()
				if err != nil {
					return
				}
			}
		})
	}
	work.Wait()
	return deleted, failed
}
