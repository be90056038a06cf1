package shard

// haltLoop ends Raft after the machine has halted. It runs on its own goroutine, because
// the goroutine that applies entries cannot shut Raft down: the shutdown waits for that
// goroutine.
//
// The order matters: a halted fsmAdapter still answers Raft, with an error. So Raft
// answers everything in flight before it ends.
func (g *Group) haltLoop() {
	var damaged <-chan struct{}
	if g.adapter.state != nil {
		damaged = g.adapter.state.Failed()
	}
	select {
	case <-g.ctx.Done():
		return
	case <-damaged:
		g.adapter.halt(g.adapter.state.Err())
	case <-g.adapter.halted:
	}
	g.queue.close(g.haltedError(true))
	if g.cfg.OnHalt != nil {
		g.cfg.OnHalt(g.adapter.haltCause())
	}
	g.quiesce(g.ctx)
	g.beginShutdown()
	select {
	case <-g.shutdown:
		g.announce()
	case <-g.ctx.Done():
	}
}
