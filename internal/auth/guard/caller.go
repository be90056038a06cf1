package guard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Caller is whoever makes a call. It is safe for concurrent use. A nil Caller may do everything.
type Caller struct {
	// Name is the principal of the call, and Address where it comes from.
	Name, Address string

	guard  *Guard
	proof  proof
	method string // of the call that identified the caller
	trace  callctx.Trace
	// rights are nil for a caller that may do everything.
	rights atomic.Pointer[auth.Rights]
	// advisory is set if the guard only logs what the caller may not do.
	advisory bool
	expires  time.Time
	// end ends the stream of the caller; nil for a single call.
	end context.CancelCauseFunc
}

// Anyone returns a caller that may do everything, for tests and for servers without a guard.
func Anyone(name string) *Caller { return &Caller{Name: name} }

// Identify finds out who makes a call. It returns an *refusal.Error for a caller that the node does not admit.
func (g *Guard) Identify(ctx context.Context, method string) (*Caller, error) {
	p, address, err := proofOf(ctx)
	c := &Caller{Name: Anonymous, Address: address, guard: g, proof: p, method: method, trace: callctx.TraceFrom(ctx)}
	if g == nil || g.cfg.Mode == Off {
		return c, nil
	}
	c.advisory = g.cfg.Mode == Log
	var h auth.Holder
	if err != nil {
		err = unauthenticated(err)
	} else {
		h, err = g.findNow(ctx, p)
	}
	if err == nil {
		c.Name, c.expires = h.Principal, h.ExpiresAt
		c.rights.Store(h.Rights)
		return c, nil
	}
	g.refusals.add(c, method, err)
	if c.advisory {
		c.rights.Store(auth.None)
		return c, nil
	}
	return nil, err
}

// Check refuses a request for which the caller lacks a right, and a revocation that would have no effect.
func (c *Caller) Check(method string, req any) error {
	r := c.current()
	if r == nil {
		return nil
	}
	err := c.refuse(r, check(r, method, req))
	if err != nil || c.guard == nil {
		return err
	}
	return c.guard.grantees.checkRevocation(req)
}

// CheckSpec refuses the upload of a specification for which the caller lacks a right.
func (c *Caller) CheckSpec(method, namespace, spec string) error {
	r := c.current()
	if r == nil {
		return nil
	}
	return c.refuse(r, checkRole(r, method, Methods[method].Role, namespace, spec))
}

// CheckStep refuses a step in a namespace where the caller may not write. specs are the only
// specifications whose instances the caller may touch there; nil means all. CheckStep is called for each
// step of a stream: it reads no clock and allocates nothing, unless it refuses.
func (c *Caller) CheckStep(method, namespace string) (specs []string, err error) {
	r := c.current()
	if r == nil {
		return nil, nil
	}
	in := r.In(auth.Writer, namespace)
	if !in.Granted {
		return nil, c.refuse(r, &Denied{Method: method, Want: auth.Writer, Namespace: namespace})
	}
	if c.advisory {
		return nil, nil
	}
	return in.Specs, nil
}

// MayRead reports whether the caller may read a specification. It records no refusal.
func (c *Caller) MayRead(namespace, spec string) bool {
	r := c.current()
	return r == nil || c.advisory || checkRole(r, c.method, auth.Reader, namespace, spec) == nil
}

// MayWrite reports whether the caller may report steps of some specification of a namespace. It records no refusal.
func (c *Caller) MayWrite(namespace string) bool {
	r := c.current()
	return r == nil || c.advisory || r.In(auth.Writer, namespace).Granted
}

func (c *Caller) current() *auth.Rights {
	if c == nil {
		return nil
	}
	return c.rights.Load()
}

// Limits returns the limits of the caller for the calls of a method.
func (c *Caller) Limits(method string) callctx.Limits {
	r := c.current()
	if r == nil || c.advisory {
		return nil
	}
	return r.Limits(Methods[method].Role)
}

// Grants returns the grants of the caller, and whether the node looks at them.
func (c *Caller) Grants() (grants []*typesv1.Grant, expires time.Time, enforced bool) {
	r := c.current()
	if r == nil {
		return nil, time.Time{}, false
	}
	return r.Grants(), c.expires, !c.advisory
}

// Refused records that a shard refused a call because of the specification of an instance. It does nothing for
// any other error.
func (c *Caller) Refused(method string, err error) {
	if c != nil && c.guard != nil && refusal.ReasonOf(err) == typesv1.Reason_REASON_PERMISSION_DENIED {
		c.guard.refusals.add(c, method, err)
	}
}

func (c *Caller) refuse(r *auth.Rights, d *Denied) error {
	if d == nil {
		return nil
	}
	has := "it has no grant"
	if grants := r.Grants(); len(grants) > 0 {
		has = "it has " + auth.FormatGrants(grants)
	}
	err := refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED, "%s may not do this: %v, and %s. %s", c.Name, d, has, d.remedy(r))
	c.guard.refusals.add(c, d.Method, err)
	if c.advisory {
		return nil
	}
	return err
}

// Hold keeps the rights of a caller up to date while its stream is open. The context that it returns ends
// when the caller is no longer admitted, with the reason as its cause. The caller of Hold must call
// release at the end of the stream.
func (g *Guard) Hold(ctx context.Context, c *Caller) (_ context.Context, release func()) {
	if g == nil || g.cfg.Mode == Off {
		return ctx, func() {}
	}
	ctx, c.end = context.WithCancelCause(ctx)
	g.mu.Lock()
	g.held[c] = struct{}{}
	g.mu.Unlock()
	return ctx, func() {
		g.mu.Lock()
		delete(g.held, c)
		g.mu.Unlock()
		c.end(context.Canceled)
	}
}

// recheckHeld looks again at the callers with open streams.
func (g *Guard) recheckHeld() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.held {
		h, err := g.find(c.proof)
		switch {
		case err == nil:
			if slices.EqualFunc(h.Grants(), c.rights.Load().Grants(), func(a, b *typesv1.Grant) bool { return proto.Equal(a, b) }) {
				continue
			}
			c.rights.Store(h.Rights)
			if Methods[c.method].Place == Each || c.advisory {
				continue
			}
			// The request was checked at the beginning of the stream, by the earlier grants.
			e := refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the grants of %s have changed: call again, a watch with its last cursor", c.Name)
			e.NotApplied = false
			c.end(e)
			delete(g.held, c)
			continue
		case c.advisory:
			c.rights.Store(auth.None)
			continue
		case errors.Is(err, errUnknown):
			err = fmt.Errorf("%s was revoked: an admin creates a new one with `spex token create`, or adds one to the token files of the nodes", c.proof)
		}
		e := refusal.Errorf(typesv1.Reason_REASON_UNAUTHENTICATED, "the stream ends: %v", err)
		e.NotApplied = false // the last steps of the stream may have been applied
		g.refusals.add(c, c.method, e)
		c.end(e)
		delete(g.held, c)
	}
}

type callerKey struct{}

// WithCaller returns a context with the caller.
func WithCaller(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// From returns the caller, or nil if the context has none.
func From(ctx context.Context) *Caller {
	c, _ := ctx.Value(callerKey{}).(*Caller)
	return c
}
