// Package deferral has what clients and servers agree on about deferred steps, and the permits by which a sender allows them.
//
// A leader defers steps for which nobody waits, so that many share a log entry. Somebody may begin to wait while such steps are under
// way, as in a flush. The sender then revokes its permit, and the client asks the leaders to store the steps at once.
package deferral

import (
	"context"
	"time"
)

const (
	// Header with the value 1 marks a batch as deferrable. It is a header, since earlier releases would refuse a field. In the
	// response to Calls, it says that the server defers steps.
	Header = "spex-deferrable"
	// Tick is the longest time for which a step is deferred.
	Tick = 100 * time.Millisecond
	// ShortestTimeout is the time that a call must have left to be deferred.
	ShortestTimeout = 10 * Tick
)

// Permit allows calls to be deferred until it is revoked. The zero value is ready. It is not safe for concurrent use.
type Permit struct {
	valid  context.Context
	revoke context.CancelFunc
}

type permitKey struct{}

// Grant returns a context whose calls may be deferred until the next Revoke.
func (p *Permit) Grant(ctx context.Context) context.Context {
	if p.valid == nil {
		p.valid, p.revoke = context.WithCancel(context.Background())
	}
	return context.WithValue(ctx, permitKey{}, p.valid)
}

// Revoke ends all grants so far. It does not block.
func (p *Permit) Revoke() {
	if p.valid != nil {
		p.revoke()
		*p = Permit{}
	}
}

// Granted returns a context that ends when the permit of a call is revoked, or nil if the call has no valid permit.
func Granted(ctx context.Context) context.Context {
	valid, ok := ctx.Value(permitKey{}).(context.Context)
	if !ok || valid.Err() != nil {
		return nil
	}
	return valid
}
