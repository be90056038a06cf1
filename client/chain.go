package client

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Begin is an argument for WithAfter. It stands for the request that begins the instance, whatever
// the id of that request. A step that names Begin waits for the request, and is judged in the state
// that the instance is in when the wait ends.
const Begin = spec.Initialisation

// Carrier has the headers of a message, such as an http.Header.
type Carrier interface {
	Get(key string) string
	Set(key, value string)
}

// MapCarrier is a Carrier for messages whose headers are a map.
type MapCarrier map[string]string

// Get implements Carrier.
func (m MapCarrier) Get(key string) string { return m[key] }

// Set implements Carrier.
func (m MapCarrier) Set(key, value string) { m[key] = value }

// WithChain returns a context for steps that follow from one another. Each step that is reported
// with the context names the latest steps of its instance before it, as WithAfter does; the
// first step names Begin. A step with WithAfter or WithExpectedSeq stays as it is. Several
// goroutines may use the context concurrently: the steps that they report at the same time do
// not follow from each other.
//
// Inject sends the last steps along with a message, and Extract makes the steps of the receiver
// follow from them. With OpenTelemetry, package client/spexotel does both.
func WithChain(ctx context.Context) context.Context {
	return context.WithValue(ctx, chainKey{}, &chain{})
}

// Extract returns a context like that of WithChain, for the receiver of a message: the steps of the
// receiver follow from the steps that the sender had reported. The header `baggage` of the message
// names the sender's steps. When work continues only after several messages, extract each message into
// the context that the previous Extract returned: the next step then follows from the steps of all
// senders.
func Extract(ctx context.Context, message Carrier) context.Context {
	c := &chain{last: chainOf(ctx).steps()}
	for _, of := range protocol.ParseCauses(baggage(message)) {
		for _, request := range of.Requests {
			c.add(instanceKey{of.Namespace, of.ID}, request, nil)
		}
	}
	return context.WithValue(ctx, chainKey{}, c)
}

// Inject adds the steps that were reported last with this context to a message: at most about 4 KiB
// of them, in the header `baggage`. It keeps what other programs have written there. Inject adds
// nothing if the context does not come from WithChain or Extract.
func Inject(ctx context.Context, message Carrier) {
	old := baggage(message)
	if header := protocol.WriteCauses(old, chainOf(ctx).steps()); header != old {
		message.Set(protocol.CausesHeader, header)
	}
}

// baggage returns all lines of the header as one.
func baggage(message Carrier) string {
	if many, ok := message.(interface{ Values(key string) []string }); ok { // http.Header has this method
		return strings.Join(many.Values(protocol.CausesHeader), ",")
	}
	return message.Get(protocol.CausesHeader)
}

type chainKey struct{}

// chain remembers the last steps of some instances. A nil chain remembers none.
type chain struct {
	mu sync.Mutex // guards last
	// last has the last steps of each instance. The instance with the newest step is at the end.
	// The elements are never changed.
	last []protocol.Causes
}

func chainOf(ctx context.Context) *chain {
	c, _ := ctx.Value(chainKey{}).(*chain)
	return c
}

func (c *chain) steps() []protocol.Causes {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.last)
}

func (c *chain) find(key instanceKey) int {
	return slices.IndexFunc(c.last, func(of protocol.Causes) bool { return of.Namespace == key.namespace && of.ID == key.id })
}

// linkStep makes a step follow from the last steps of its instance, unless the caller has
// chosen what the step follows from. A step without earlier steps still waits for its instance
// to begin. req is nil for an Init.
func (c *chain) linkStep(req *spexv1.TransitionRequest) {
	if c == nil || req == nil || len(req.After) > 0 || req.ExpectedSeq != 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.find(keyOf(req)); i >= 0 {
		// A call that is repeated does not follow from itself.
		req.After = slices.DeleteFunc(slices.Clone(c.last[i].Requests), func(id string) bool { return id == req.RequestId })
	}
	if len(req.After) == 0 {
		req.After = []string{Begin}
	}
}

// add records a stored request in place of the requests that it follows from.
func (c *chain) add(key instanceKey, request string, after []string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	of := protocol.Causes{Namespace: key.namespace, ID: key.id}
	if i := c.find(key); i >= 0 {
		for _, id := range c.last[i].Requests {
			if id != request && !slices.Contains(after, id) {
				of.Requests = append(of.Requests, id)
			}
		}
		c.last = slices.Delete(slices.Clone(c.last), i, i+1)
	}
	of.Requests = append(of.Requests, request)
	of.Requests = of.Requests[max(0, len(of.Requests)-protocol.MaxCauses):]
	c.last = append(c.last, of)
	c.last = c.last[max(0, len(c.last)-protocol.MaxCauseInstances):]
}
