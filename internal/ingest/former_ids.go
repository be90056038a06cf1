package ingest

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
)

// maxFormerIDs bounds the answers that formerIDs remembers.
const maxFormerIDs = 100_000

// formerIDs finds the instances that an earlier release has stored under a number as it was written, such as 2e+06. It is not for
// concurrent use.
type formerIDs struct {
	cluster Cluster
	// waits gets the error for which find waits, and then nil.
	waits func(error)
	// found has the result of find for each first id.
	found map[string]string
}

// find is FirstStored, which waits for the cluster. Once ctx has ended, it returns the id that the earlier release would have used.
func (f *formerIDs) find(ctx context.Context, ids []string) string {
	if len(ids) == 0 {
		return ""
	}
	written := ids[0]
	if id, known := f.found[written]; known {
		return id
	}
	id, err := FirstStored(ctx, f.cluster, ids)
	for err != nil {
		f.waits(err)
		if signal.Sleep(ctx, retryEvery) != nil {
			return written
		}
		id, err = FirstStored(ctx, f.cluster, ids)
	}
	f.waits(nil)
	if len(f.found) == maxFormerIDs {
		clear(f.found)
	}
	f.found[strings.Clone(written)] = strings.Clone(id)
	return id
}

// FirstStored returns the first of some ids that an instance has, or "". An instance that the caller may not read does not count.
func FirstStored(ctx context.Context, c Cluster, ids []string) (string, error) {
	for _, id := range ids {
		_, err := c.Get(ctx, id)
		absent := errors.Is(err, client.ErrPermissionDenied) || slices.ContainsFunc(refusals, func(reason error) bool { return errors.Is(err, reason) })
		if !absent {
			return id, err
		}
	}
	return "", nil
}
