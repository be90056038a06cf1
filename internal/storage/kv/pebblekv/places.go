package pebblekv

import "time"

// placePatience is how long a call waits for a place before it goes on without. So a call within another cannot wait for ever.
const placePatience = 2 * time.Second

// places bounds the calls of one kind that run at once while open files are scarce. The cache of tables is no bound for them: each
// holds a table of every level open.
type places chan struct{}

// scarce reports whether the stores are too many for the limit of open files to let all of them read at once.
func (sh *Shared) scarce() bool { return !sh.limit.AllowsReaders(int(sh.databases.Load())) }

// enter waits for a place, if files are scarce. The caller passes the result to leave.
func (p places) enter(sh *Shared) (held bool) {
	if !sh.scarce() {
		return false
	}
	select {
	case p <- struct{}{}:
		return true
	case <-time.After(placePatience):
		return false
	}
}

func (p places) leave(held bool) {
	if held {
		<-p
	}
}
