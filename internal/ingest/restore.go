package ingest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// recogniseEvery is how often a run asks which cluster it talks to. Steps are sent only on a recent answer.
const recogniseEvery = 500 * time.Millisecond

// errOtherCluster ends a run, since the source has been told of steps that this cluster may lack.
var errOtherCluster = errors.New("another cluster has taken the place of the first, as after a restore, or a shard was recovered: Spex may lack steps that were confirmed")

// errStartAgain is errOtherCluster for a source that goes back when it is opened.
var errStartAgain = fmt.Errorf("%w. To read them again, start again", errOtherCluster)

var errNotJoined = errors.New("the node has not joined a cluster yet")

// A destination is where the steps of a run go. It is a source.Destination.
type destination struct {
	// cluster is the id of the cluster.
	cluster, namespace string
	// restoredTo and recovered are those of spexv1.GetVersionResponse, and again that of readings.
	restoredTo, recovered, again int64
}

// String is CLUSTER[@RECOVERED]/NAMESPACE[ AGAIN]. Sources keep it.
func (d *destination) String() string {
	name := d.cluster
	if d.recovered != 0 {
		name += "@" + strconv.FormatInt(d.recovered, 10)
	}
	if name += "/" + d.namespace; d.again != 0 {
		name += " " + strconv.FormatInt(d.again, 10)
	}
	return name
}

// Since implements source.Destination.
func (d *destination) Since(earlier string) source.Standing {
	cluster, rest, _ := strings.Cut(earlier, "/")
	cluster, at, _ := strings.Cut(cluster, "@")
	namespace, _, _ := strings.Cut(rest, " ")
	recovered, _ := strconv.ParseInt(at, 10, 64) // it is 0 without a recovery
	switch {
	case earlier == d.String():
		return source.Same
	case d.again != 0:
		return source.Again
	case earlier == "" && d.wentBack() == 0:
		return source.Same
	case earlier != "" && namespace != d.namespace:
		return source.Elsewhere
	case cluster != d.cluster || recovered < d.recovered:
		return source.Behind
	}
	return source.Same
}

// wentBack returns a time after which the cluster has lost no step, in Unix nanoseconds. It is 0 if it has never lost any.
func (d *destination) wentBack() int64 { return max(d.restoredTo, d.recovered) }

// meet makes a cluster that of the run.
func (p *Pipeline) meet(v *spexv1.GetVersionResponse) {
	p.destination = destination{v.GetClusterId(), p.Namespace, v.GetRestoredTo(), v.GetRecovered(), p.readings.again}
	p.readings.begin(p.destination.recovered)
	p.readings.listsDrops.Store(v.GetClusterFeatureLevel() >= feature.ListedDrops)
	p.recognised.Store(new(time.Now()))
}

// recognise returns nil if the cluster is the one that the run began with, and has lost nothing since. Otherwise the run ends.
func (p *Pipeline) recognise(ctx context.Context) error {
	asked := time.Now()
	v, err := p.Cluster.Version(ctx)
	switch id := v.GetClusterId(); {
	case err != nil:
		return err
	case id == "":
		return errNotJoined
	case id != p.destination.cluster || v.GetRecovered() > p.destination.recovered:
		p.fail(errOtherCluster)
		return errOtherCluster
	}
	p.readings.listsDrops.Store(v.GetClusterFeatureLevel() >= feature.ListedDrops)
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
