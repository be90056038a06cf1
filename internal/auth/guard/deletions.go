package guard

import (
	"log/slog"
	"sync"

	"github.com/spexio/spex/internal/sys/signal"
)

// maxNamed is how many deleted instances a record names.
const maxNamed = 50

// deletions writes the audit records of deleted instances: one for all that a caller has deleted since the last one. No
// call waits for the log, since Guard.Run writes them.
type deletions struct {
	log *slog.Logger
	// first is set by the first deletion after a record.
	first signal.Wake

	mu    sync.Mutex // guards the fields below
	since map[deleter]*deleted
	// ended is set when Guard.Run has ended: a server that stops still answers calls.
	ended bool
}

// deleter is what the deletions in one record have in common.
type deleter struct{ principal, proof, host, namespace string }

type deleted struct {
	count     int
	instances []string
}

// Deleted records that the caller has deleted an instance.
func (c *Caller) Deleted(namespace, instance string) {
	if c != nil && c.guard != nil {
		c.guard.deletions.add(deleter{c.Name, c.proof.id, hostOf(c.Address), namespace}, instance)
	}
}

func (d *deletions) add(who deleter, instance string) {
	d.mu.Lock()
	if d.since == nil {
		d.since = map[deleter]*deleted{}
		d.first.Set()
	}
	what := d.since[who]
	if what == nil {
		what = &deleted{}
		d.since[who] = what
	}
	if what.count++; len(what.instances) < maxNamed {
		what.instances = append(what.instances, instance)
	}
	ended := d.ended
	d.mu.Unlock()
	if ended {
		d.flush(true)
	}
}

// flush writes what is not in the log yet. last says that nobody calls flush again.
func (d *deletions) flush(last bool) {
	d.mu.Lock()
	since := d.since
	d.since, d.ended = nil, last
	d.mu.Unlock()
	for who, what := range since {
		d.log.Info("a caller deleted instances", "audit", true, "principal", who.principal, "token", who.proof, "address", who.host,
			"namespace", who.namespace, "deleted", what.count, "instances", what.instances)
	}
}
