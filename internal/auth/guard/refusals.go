package guard

import (
	"log/slog"
	"sync"

	"github.com/spexio/spex/internal/wire/refusal"
)

// maxRefusals is how many kinds of refusals a guard counts at a time.
const maxRefusals = 1000

// refusals writes the audit records of refusals. The first of a kind is logged at once. Those that follow
// are counted, so that a program that repeats a refused call thousands of times a second does not fill
// the log.
type refusals struct {
	log *slog.Logger

	mu     sync.Mutex // guards counts
	counts map[refusedCaller]int
}

// refusedCaller is what equal refusals have in common.
type refusedCaller struct{ principal, proof, host, method, reason string }

func (r *refusals) add(c *Caller, method string, err error) {
	kind := refusedCaller{c.Name, c.proof.id, hostOf(c.Address), method, refusal.ReasonOf(err).String()}
	r.mu.Lock()
	if r.counts == nil {
		r.counts = map[refusedCaller]int{}
	}
	_, known := r.counts[kind]
	if !known && len(r.counts) >= maxRefusals {
		kind, known = refusedCaller{principal: "others"}, true
	}
	if known {
		r.counts[kind]++
	} else {
		r.counts[kind] = 0
	}
	r.mu.Unlock()
	if !known {
		text := "a call was refused"
		if c.advisory {
			text = "--auth on would refuse a call"
		}
		attrs := []any{"audit", true, "principal", c.Name, "token", c.proof.id, "address", c.Address, "method", method, "error", err}
		if id := c.trace.ID(); id != "" {
			attrs = append(attrs, "trace_id", id)
		}
		r.log.Warn(text, attrs...)
	}
}

// flush logs how often the refusals were repeated, and forgets those that were not.
func (r *refusals) flush() {
	r.mu.Lock()
	counts := r.counts
	r.counts = map[refusedCaller]int{}
	for kind, n := range counts {
		if n > 0 {
			r.counts[kind] = 0
		}
	}
	r.mu.Unlock()
	for kind, n := range counts {
		if n > 0 {
			r.log.Warn("a refused call was repeated", "audit", true, "principal", kind.principal, "token", kind.proof, "address", kind.host,
				"method", kind.method, "reason", kind.reason, "times", n)
		}
	}
}
