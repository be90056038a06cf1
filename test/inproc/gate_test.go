package inproc

import (
	"sync"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/shard"
)

// gate blocks the goroutines that pass it while it is shut. It uses a channel, because the time of
// a bubble stands still while a goroutine waits for a mutex.
type gate struct {
	mu   sync.Mutex    // guards shut
	shut chan struct{} // closed when the gate opens; nil while it is open
}

// close shuts the gate until the returned function is called. That function may be called twice.
func (g *gate) close() (open func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	shut := make(chan struct{})
	g.shut = shut
	return sync.OnceFunc(func() { close(shut) })
}

func (g *gate) pass() {
	g.mu.Lock()
	shut := g.shut
	g.mu.Unlock()
	if shut != nil {
		<-shut
	}
}

// gatedMachine is a state machine that applies no entry after an index while its gate is shut.
type gatedMachine struct {
	shard.Machine
	gate  *gate
	after uint64
}

func (s gatedMachine) Apply(index uint64, data []byte) ([]machine.Result, error) {
	if index > s.after {
		s.gate.pass()
	}
	return s.Machine.Apply(index, data)
}
