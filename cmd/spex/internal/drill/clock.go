package drill

import (
	"sync"
	"time"
)

// clusterClock converts the times of the cluster into those of this machine, whose clock may differ. It is safe for concurrent use.
type clusterClock struct {
	mu sync.Mutex // guards the fields below
	// behind is the shortest time between the creation of a message by the cluster's clock and its arrival by the local one. known is set
	// after the first message.
	behind time.Duration
	known  bool
}

// observe takes note of a message that was made at a time of the cluster, and has arrived at a local time.
func (c *clusterClock) observe(made, arrived time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	behind := arrived.Sub(made)
	if !c.known || behind < c.behind {
		c.behind, c.known = behind, true
	}
}

// local returns what the local clock showed at a time of the cluster.
func (c *clusterClock) local(t time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return t.Add(c.behind)
}
