// Package workers runs functions on goroutines that are used again. The stack of a new goroutine is copied several times
// while it grows, which costs more than a short call itself.
package workers

import "sync"

// maxIdle bounds the goroutines of a pool that wait for work.
const maxIdle = 64

// Pool never queues a function: without an idle goroutine it starts one. The zero value is ready to use, and safe for
// concurrent use.
type Pool struct {
	running sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// idle is used from its end, since the collector shrinks the stacks of goroutines that have waited for long.
	idle    []chan func()
	stopped bool
}

// Go runs f concurrently, also after Stop.
func (p *Pool) Go(f func()) {
	p.mu.Lock()
	last := len(p.idle) - 1
	if last < 0 {
		p.mu.Unlock()
		p.running.Go(func() { p.work(f) })
		return
	}
	next := p.idle[last]
	p.idle = p.idle[:last]
	p.mu.Unlock()
	next <- f
}

func (p *Pool) work(f func()) {
	for next := make(chan func(), 1); f != nil; f = <-next {
		f()
		p.mu.Lock()
		if p.stopped || len(p.idle) == maxIdle {
			close(next)
		} else {
			p.idle = append(p.idle, next)
		}
		p.mu.Unlock()
	}
}

// Stop makes each goroutine end once it has no work.
func (p *Pool) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, next := range p.idle {
		close(next)
	}
	p.idle, p.stopped = nil, true
}

// Close is Stop, and waits for the goroutines. Meanwhile only they may call Go.
func (p *Pool) Close() {
	p.Stop()
	p.running.Wait()
}
