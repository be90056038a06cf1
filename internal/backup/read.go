package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/client"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

type writer func([]byte) (int, error)

func (w writer) Write(p []byte) (int, error) { return w(p) }

// quiet is how long a cluster may send nothing, over failures of nodes.
const quiet = 2 * time.Minute

var errQuiet = errors.New("the cluster has sent nothing")

// isSilence reports whether an error of read says that a shard does not respond.
func isSilence(err error) bool {
	return errors.Is(err, errQuiet) || errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrGroupHalted)
}

// read reads the state of a shard from a cluster, writes it to w, and has use read it. It returns errAgain if it must be called
// again.
func read(ctx context.Context, c Cluster, shard uint32, w io.Writer, use func(io.Reader) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(quiet, func() {
		cancel(fmt.Errorf("%w of %s for %s: see `spex cluster status`", errQuiet, groupName(shard), quiet))
	})
	defer watch.Stop()
	r, pipe := io.Pipe()
	scanned := make(chan error, 1)
	go func() {
		err := use(r)
		_ = r.CloseWithError(err)
		scanned <- err
	}()
	readState := c.ReadState
	if shard != 0 {
		readState = c.ReadShard
	}
	begun := false
	err := readState(ctx, shard, func() (io.Writer, error) {
		if begun {
			return nil, errAgain
		}
		begun = true
		// Only the time counts for which the cluster sends nothing, not that of a slow disk or bucket.
		return writer(func(part []byte) (int, error) {
			watch.Stop()
			defer watch.Reset(quiet)
			return io.MultiWriter(w, pipe).Write(part)
		}), nil
	})
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	_ = pipe.CloseWithError(err) // nil: the end of the state
	if wrong := <-scanned; err == nil {
		err = wrong
	}
	return err
}

func catalogHeader(ctx context.Context, c Cluster) (h *statev1.CatalogHeader, err error) {
	for range attempts {
		err = read(ctx, c, 0, io.Discard, func(r io.Reader) (err error) {
			h, err = headerOf(r)
			return err
		})
		if !errors.Is(err, errAgain) {
			break
		}
	}
	return h, err
}
