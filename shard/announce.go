package shard

import "time"

// announcePause is how long a shard must be without a write before it announces again. An announcement costs a sync on every
// replica, and holds up a write that comes just after it.
const announcePause = 50 * time.Millisecond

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
		g.announceCommit()
		// Requests wait for the followers of the catalog, which is group 0.
		if g.cfg.ID != 0 && g.awaitPause() {
			g.announceCommit()
		}
	}
}

func (g *Group) announceCommit() {
	if g.queue.length() == 0 { // else the next entry does it
		// Raft may never answer, if it ends while the entry is on its way to the machine. Nobody needs the
		// answer: the next write comes after this entry, so at most one announcement is under way.
		g.raft.Apply(nil, g.cfg.Timing.Enqueue)
	}
}

// awaitPause waits while one write follows another, each of which announces the one before. It reports whether there were any.
func (g *Group) awaitPause() (written bool) {
	for ; ; written = true {
		select {
		case <-time.After(announcePause):
		case <-g.ctx.Done():
			return false
		}
		select {
		case <-g.written:
		default:
			return written
		}
	}
}
