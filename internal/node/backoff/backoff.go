// Package backoff spaces out the transfers of leadership to a node after such transfers have failed. Each attempt may cost a
// group an election, and what made one attempt fail usually lasts.
package backoff

import (
	"sync"
	"time"
)

const (
	// First is the pause after the first failure. Each further failure doubles the pause, up to Longest.
	First   = 4 * time.Second
	Longest = 5 * time.Minute
)

// Pauses has a pause for each node. The zero value has none. It is safe for concurrent use.
type Pauses struct {
	mu     sync.Mutex // guards byNode
	byNode map[string]pause
}

type pause struct {
	length time.Duration
	until  time.Time
}

// Failed begins the next pause of a node. Failures during a pause belong to attempts that began together, and count once.
// Failures are forgotten when their pause has been over for Longest.
func (p *Pauses) Failed(node string, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, old := range p.byNode {
		if now.Sub(old.until) > Longest {
			delete(p.byNode, id)
		}
	}
	last := p.byNode[node]
	if now.Before(last.until) {
		return
	}
	if p.byNode == nil {
		p.byNode = map[string]pause{}
	}
	length := min(max(2*last.length, First), Longest)
	p.byNode[node] = pause{length: length, until: now.Add(length)}
}

// Succeeded ends the pause of a node, and forgets its failures.
func (p *Pauses) Succeeded(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byNode, node)
}

// Left returns how long the pause of a node still lasts, and 0 if it has none.
func (p *Pauses) Left(node string, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	until := p.byNode[node].until
	if !now.Before(until) {
		return 0
	}
	return until.Sub(now)
}
