package shard

// announceLoop tells the followers soon after a write that it is committed: an entry without commands carries the commit
// index of those before it. Without it, an idle leader sends the index only after Timing.Commit, and a short
// Timing.Commit would cause traffic all the time. If an announcement is lost, the followers wait for Timing.Commit.
func (g *Group) announceLoop() {
	for {
		select {
		case <-g.written:
		case <-g.ctx.Done():
			return
		}
		if g.queue.length() == 0 { // else the next entry does it
			// Raft may never answer, if it ends while the entry is on its way to the machine. Nobody needs the
			// answer: the next write comes after this entry, so at most one announcement is under way.
			g.raft.Apply(nil, g.cfg.Timing.Enqueue)
		}
	}
}
