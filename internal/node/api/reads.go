package api

import (
	"slices"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Reader answers reads from the applied state of one shard. Before each read, the caller must wait
// until the shard has applied enough for the requested consistency. A Reader is safe for concurrent
// use.
type Reader struct {
	ID      uint32
	Machine *fsm.Shard
	// Queries keeps the compiled expressions of lists and deletions.
	Queries *query.Cache
	// Specs are the only specifications whose instances the caller may see; nil means all.
	Specs []string
	// Now returns the present time, from which a filter computes how long an instance has been
	// stuck.
	Now func() time.Time
	// Budget, when above 0, lowers the number of instances that one page examines.
	Budget int
}

// readFailure returns an error if the shard has ever failed to read its instances. Whatever was read from it may then
// lack some, so every method asks after it has read. The error has the caller try another replica.
func (r *Reader) readFailure() error {
	err := r.Machine.Err()
	if err == nil {
		return nil
	}
	e := refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "this replica of shard %d cannot read its instances: %v", r.ID, err)
	e.Shard = r.ID
	return e
}

// instance reads an instance, and sets the index of info to the log index at which it was read. The
// shard may have applied entries since the caller created info. With the older index, a client
// could later be given an older state of the instance than the one it has seen.
func (r *Reader) instance(namespace, id string, steps fsm.StepChoice, info *spexv1.ReadInfo) (*fsm.InstanceView, error) {
	key := machine.Key{Namespace: namespace, ID: id}
	v, index, ok := r.Machine.InstanceWith(key, steps)
	var held []*fsm.HeldView
	if !ok {
		held = r.Machine.HeldFor(key, r.Specs)
	}
	if err := r.readFailure(); err != nil {
		return nil, err
	}
	if info.Index = index; !ok {
		if lost := r.Machine.Lost(key, r.Specs); len(lost) > 0 && len(held) == 0 {
			return nil, onlyLost(key, lost)
		}
		return nil, NoInstance(namespace, id, held)
	}
	if r.Specs != nil && !slices.Contains(r.Specs, v.Spec.Name) {
		return nil, fsm.NotYours(key, r.Specs)
	}
	return v, nil
}

// Instance answers GetInstance.
func (r *Reader) Instance(req *spexv1.GetInstanceRequest, info *spexv1.ReadInfo) (*spexv1.GetInstanceResponse, error) {
	v, err := r.instance(req.GetNamespace(), req.GetId(), nil, info)
	if err != nil {
		return nil, err
	}
	return &spexv1.GetInstanceResponse{Instance: Instance(r.ID, v), Read: info, Held: Held(v.Held), Lost: lostSteps(v.Lost)}, nil
}

// maxListedPositions bounds the positions of an instance in a list.
const maxListedPositions = 4

// listed describes an instance for a list.
func (r *Reader) listed(v *fsm.InstanceView) *spexv1.Instance {
	m := Instance(r.ID, v)
	first := max(0, len(m.Positions)-maxListedPositions)
	m.Positions, m.PositionTimes = m.Positions[first:], m.PositionTimes[first:]
	m.Links, m.MoreLinks = nil, false
	return m
}

// HistoryTokens converts between a page token and the step with which the page begins. The
// token names the incarnation too: the steps of another incarnation are another history.
type HistoryTokens interface {
	Seal(incarnation, seq uint64) string
	Open(token string) (incarnation, seq uint64, ok bool)
}

// historyPage is the part of a history that a request asks for.
type historyPage struct {
	req *spexv1.GetHistoryRequest
	// continues is set if the request has a valid token, which names an incarnation and a step.
	continues        bool
	incarnation, seq uint64
}

// beginning returns the step with which the page begins, given the first and the last one that are kept.
func (p historyPage) beginning(first, last uint64) uint64 {
	switch {
	case !p.req.GetNewestFirst():
		return max(p.seq, first)
	case p.continues:
		return p.seq
	}
	return last
}

// steps is the fsm.StepChoice of the page, with the step that begins the next one.
func (p historyPage) steps(first, last uint64) (from, through uint64) {
	seq, size := p.beginning(first, last), uint64(p.req.GetPageSize())
	if p.req.GetNewestFirst() {
		return seq - min(size, seq), seq
	}
	return seq, seq + size
}

// History answers GetHistory with a page of the steps that the shard keeps.
func (r *Reader) History(req *spexv1.GetHistoryRequest, info *spexv1.ReadInfo, tokens HistoryTokens) (*spexv1.GetHistoryResponse, error) {
	page := historyPage{req: req}
	if token := req.GetPageToken(); token != "" {
		page.incarnation, page.seq, page.continues = tokens.Open(token)
	}
	v, err := r.instance(req.GetNamespace(), req.GetId(), page.steps, info)
	if err != nil {
		return nil, err
	}
	resp := &spexv1.GetHistoryResponse{Instance: Instance(r.ID, v), FirstKeptSeq: v.FirstKept, Read: info}
	switch {
	case req.GetPageToken() == "":
		resp.Held, resp.Lost = Held(v.Held), lostSteps(v.Lost)
	case !page.continues:
		return nil, BadPageToken()
	case page.incarnation != v.Incarnation:
		return nil, refusal.Errorf(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "the instance %q was initialised again between two pages: read its history from the beginning", req.GetId())
	}
	next := page.beginning(v.FirstKept, v.Seq)
	for {
		step, ok := v.Step(next)
		if !ok {
			break
		}
		if len(resp.Steps) >= int(req.GetPageSize()) {
			resp.NextPageToken = tokens.Seal(v.Incarnation, next)
			break
		}
		resp.Steps = append(resp.Steps, Step(step))
		if req.GetNewestFirst() {
			next--
		} else {
			next++
		}
	}
	addFolds(v, resp.Steps)
	return resp, nil
}

// BadPageToken returns the error for a page token that the call did not return.
func BadPageToken() error {
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the page_token is not valid for this call: give the next_page_token of the previous response, or leave page_token empty to begin with the first page")
}
