package protocol

import (
	"context"
	"sync/atomic"
	"time"
)

// This file has what clients and servers agree on about deferred steps, and the permits by which a sender allows them.
//
// A leader defers steps for which nobody waits, so that many share a log entry. Somebody may begin to wait while such steps are under
// way, as in a flush. The sender then revokes its permit, and the client asks the leaders to store the steps at once.

const (
	// DeferralHeader with the value 1 marks a batch as deferrable. In the response to Calls, it says that the server defers steps.
	DeferralHeader = "spex-deferrable"
	// DeferralTick is the longest time for which a step is deferred.
	DeferralTick = 100 * time.Millisecond
	// ShortestDeferralTimeout is the time that a call must have left to be deferred.
	ShortestDeferralTimeout = 10 * DeferralTick
)

// DeferralPermit allows calls to be deferred until it is revoked. The zero value is ready. It is not safe for concurrent use.
type DeferralPermit struct{ grant *grant }

// grant is a permit up to its next revocation.
type grant struct {
	valid  context.Context
	revoke context.CancelFunc
	// used is when a call was last sent under it, or nil.
	used atomic.Pointer[time.Time]
}

type grantKey struct{}

// Grant returns a context whose calls may be deferred until the next Revoke.
func (p *DeferralPermit) Grant(ctx context.Context) context.Context {
	if p.grant == nil {
		p.grant = &grant{}
		p.grant.valid, p.grant.revoke = context.WithCancel(context.Background())
	}
	return context.WithValue(ctx, grantKey{}, p.grant)
}

// Revoke ends all grants so far, and returns for how long their last call may have been deferred. It does not block.
func (p *DeferralPermit) Revoke() (deferred time.Duration) {
	if p.grant == nil {
		return 0
	}
	if used := p.grant.used.Load(); used != nil {
		deferred = min(time.Since(*used), DeferralTick)
	}
	p.grant.revoke()
	p.grant = nil
	return deferred
}

// UseDeferralPermit is for a call that is about to be sent. It returns a context that ends when the call's permit is revoked, or nil if the call has no
// valid permit.
func UseDeferralPermit(ctx context.Context) context.Context {
	g, ok := ctx.Value(grantKey{}).(*grant)
	if !ok || g.valid.Err() != nil {
		return nil
	}
	g.used.Store(new(time.Now()))
	return g.valid
}
