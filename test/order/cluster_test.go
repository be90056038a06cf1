package order

import (
	"errors"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/test/inproc"
)

// cluster is a system of whole servers in a synctest bubble. It knows only what a client sees.
type cluster struct {
	*testing.T
	nodes  *inproc.Cluster
	client *client.Client
	// running has the nodes that were not killed.
	running []int
	shards  int
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{T: t, nodes: inproc.Start(t, inproc.Options{Nodes: 3, Shards: 1}), running: []int{0, 1, 2}, shards: 1}
	c.client = c.nodes.Client()
	return c
}

func (c *cluster) must(err error) {
	c.Helper()
	var deviation *client.DeviationError
	if err != nil && !errors.As(err, &deviation) {
		c.Fatal(err)
	}
}

func (c *cluster) now() time.Time { return time.Now() }

func (c *cluster) waitUntil(t time.Time) { time.Sleep(time.Until(t)) }

func (c *cluster) apply(def *typesv1.Specification) {
	_, err := c.client.ApplyWith(c.Context(), def, &spexv1.ApplyOptions{Deliberate: true, KeepInstances: true}) // see migrate
	c.must(err)
}

func (c *cluster) send(batch []*message) {
	for _, m := range batch {
		if m.isInit() {
			options := []client.InitOption{client.WithRequestID(m.request.GetRequestId())}
			if at := m.request.GetEventTime(); at != nil {
				options = append(options, client.WithEventTime(at.AsTime()))
			}
			_, err := c.client.Init(c.Context(), m.story.name, m.story.id, options...)
			c.must(err)
			continue
		}
		results, err := c.client.TransitionBatch(c.Context(), []*spexv1.TransitionRequest{m.request})
		c.must(err)
		if refusal := results[0].GetError(); refusal != nil {
			c.Fatalf("%v is refused: %v", m, refusal)
		}
	}
}

func (c *cluster) read(id string) (*spexv1.Instance, []*spexv1.Step) {
	resp, err := c.client.Get(c.Context(), id)
	c.must(err)
	var steps []*spexv1.Step
	for st, err := range c.client.History(c.Context(), id) {
		c.must(err)
		steps = append(steps, st)
	}
	return resp.GetInstance(), inTrueOrder(steps)
}

// counts reads the lists that users see. Their numbers of forbidden steps must be net already.
func (c *cluster) counts(spec string) (counts, []string) {
	sum := counts{}
	found, err := c.client.Deviations(c.Context(), spec, 1000)
	c.must(err)
	for _, d := range found.GetDeviations() {
		sum.add(d.GetCount(), listed, forbidden+" "+transitionName(d.GetTransition()))
		sum.add(d.GetConsequences().GetCount(), listed, consequence+" "+transitionName(d.GetTransition()))
	}
	for _, r := range found.GetRules() {
		sum.addRule(r.GetRule().GetName(), r.GetCounts())
	}
	model, err := c.client.ReadModel(c.Context(), &spexv1.GetModelRequest{Spec: spec})
	c.must(err)
	for i, activity := range model.GetActivity() {
		sum.add(activity.GetCount(), tallied, transitionName(model.GetTransitions()[i]))
	}
	return sum, []string{listed, ruled, tallied, passed}
}

// failOver kills the leader of the first shard, and starts it again once another node leads.
func (c *cluster) failOver() {
	leader := c.nodes.Leader(0, 1)
	c.nodes.Kill(leader)
	other := (leader + 1) % len(c.running)
	inproc.Eventually(c, "another leader", func() bool { return c.nodes.Leader(other, 1) != leader })
	c.nodes.Relaunch(leader)
	c.nodes.AwaitReady(leader)
}

func (c *cluster) split() {
	c.shards *= 2
	c.nodes.Split(c, c.shards)
}

func (c *cluster) restore() {
	dir := backup.Dir(c.TempDir())
	manifest, err := backup.CreateWith(c.Context(), c.client, dir, backup.CreateOptions{Progress: func(int) {}})
	c.must(err)
	for _, node := range c.running {
		c.nodes.Kill(node)
	}
	c.running, c.shards = []int{0, 1, 2}, 2
	c.nodes = inproc.Start(c, inproc.Options{Nodes: 3, Shards: c.shards})
	c.client = c.nodes.Client()
	_, err = backup.Restore(c.Context(), c.client, dir, manifest.Name, backup.RestoreOptions{NothingLost: true, Progress: func(int) {}})
	c.must(err)
}

func (c *cluster) migrate(spec string) {
	_, err := c.client.MigrateInstances(c.Context(), spec)
	c.must(err)
}

func (c *cluster) erase(id string) {
	_, err := c.client.Erase(c.Context(), client.EraseFilter{IDs: []string{id}})
	c.must(err)
}
