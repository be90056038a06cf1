package ingest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// recogniseEvery is how often a run asks which cluster it talks to. Steps are sent only on a recent answer.
const recogniseEvery = 500 * time.Millisecond

// errOtherCluster ends a run, since the source has been told of steps that this cluster may lack.
var errOtherCluster = errors.New("another cluster has taken the place of the first, as after a restore, and may lack steps that were confirmed")

// recognise returns nil if the cluster is the one that the run began with. Another one ends the run.
func (p *Pipeline) recognise(ctx context.Context) error {
	if p.clusterID == "" { // an earlier release
		return nil
	}
	asked := time.Now()
	v, err := p.Cluster.Version(ctx)
	switch id := v.GetClusterId(); {
	case err != nil:
		return err
	case id == "":
		return errors.New("the node has not joined a cluster yet")
	case id != p.clusterID:
		p.fail(errOtherCluster)
		return errOtherCluster
	}
	p.recognised.Store(&asked)
	return nil
}

// watchCluster notices another cluster while no step is sent, and while the client retries a batch.
func (p *Pipeline) watchCluster(ctx context.Context) {
	for signal.Sleep(ctx, recogniseEvery) == nil {
		brief, cancel := context.WithTimeout(ctx, 2*recogniseEvery)
		_ = p.recognise(brief) // the lanes report outages
		cancel()
	}
}

// readAgain says how a source that is no source.Resyncer gives the lost steps once more.
func (p *Pipeline) readAgain() error {
	if p.Mapping.Source.Kafka != nil {
		return fmt.Errorf("%w: to read them again, give the mapping a new group, and in since a time before the backup; then start again", errOtherCluster)
	}
	return fmt.Errorf("%w: start again, and the file is read from its start. Ingest the files that were rotated since the backup first", errOtherCluster)
}
