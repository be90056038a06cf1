package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// serve answers a request on this replica: a write or a linearizable read if the replica
// leads, a stale read in any case. It never forwards a request.
func (r *replica) serve(ctx context.Context, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	switch kind := req.GetRequest().(type) {
	case *peerv1.ForwardRequest_Init:
		resp, err := r.serveInit(ctx, req.GetPrincipal(), req.GetRefused(), kind.Init)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Init{Init: resp}}, err
	case *peerv1.ForwardRequest_Mock:
		resp, err := r.serveMock(ctx, req.GetPrincipal(), req.GetRefused(), kind.Mock)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Init{Init: resp}}, err
	case *peerv1.ForwardRequest_Steps:
		results, err := r.serveSteps(ctx, req.GetPrincipal(), kind.Steps.GetSteps())
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Steps{Steps: &peerv1.StepBatchResult{Results: results}}}, err
	case *peerv1.ForwardRequest_Delete:
		resp, err := r.serveDelete(ctx, req.GetPrincipal(), kind.Delete)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Delete{Delete: resp}}, err
	case *peerv1.ForwardRequest_Get:
		resp, err := r.serveGet(ctx, kind.Get)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Get{Get: resp}}, err
	case *peerv1.ForwardRequest_History:
		resp, err := r.serveHistory(ctx, kind.History)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_History{History: resp}}, err
	case *peerv1.ForwardRequest_List:
		resp, err := r.serveList(ctx, kind.List)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_List{List: resp}}, err
	case *peerv1.ForwardRequest_Deviations:
		resp, err := r.serveDeviations(ctx, kind.Deviations)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Deviations{Deviations: resp}}, err
	case *peerv1.ForwardRequest_Models:
		resp, err := r.serveModels(ctx, kind.Models)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Models{Models: resp}}, err
	case *peerv1.ForwardRequest_DeleteMatching:
		resp, err := r.serveDeleteMatching(ctx, req.GetPrincipal(), kind.DeleteMatching)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_DeleteMatching{DeleteMatching: resp}}, err
	}
	return nil, fsm.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "a request of an unknown kind was forwarded: the nodes run different releases")
}

// write proposes one command of a client.
func (r *replica) write(ctx context.Context, cmd *statev1.Command) (shardApplied, error) {
	applied, err := r.group.Propose(ctx, cmd)
	if err != nil {
		return shardApplied{}, inDoubt(err)
	}
	if applied.Result.Err != nil {
		return shardApplied{}, applied.Result.Err
	}
	return shardApplied{applied.Index, applied.Result.Value}, nil
}

type shardApplied struct {
	index uint64
	value any
}

func (r *replica) serveInit(ctx context.Context, principal, refused string, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	return r.beginInstance(ctx, req, principal, api.InitCommand(req, req.GetSpecVersion(), refused))
}

// serveMock applies a request of MockInstance to this shard.
func (r *replica) serveMock(ctx context.Context, principal, refused string, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error) {
	cmd := api.MockCommand(req, req.GetSpecVersion(), refused)
	cmd.GetMockInstance().Specs = callctx.LimitsFrom(ctx).In(req.GetNamespace())
	return r.beginInstance(ctx, req, principal, cmd)
}

// beginInstance proposes the command that begins an instance, and installs on the shard
// what the command needs there.
func (r *replica) beginInstance(ctx context.Context, req beginning, principal string, cmd *statev1.Command) (*spexv1.StepResponse, error) {
	cmd.Principal = principal
	if err := r.leads(); err != nil {
		return nil, err
	}
	key := fsm.SpecKey{Namespace: req.GetNamespace(), Name: req.GetSpec(), Version: req.GetSpecVersion()}
	for attempt := 0; ; attempt++ {
		applied, err := r.write(ctx, cmd)
		switch reason := fsm.ReasonOf(err); {
		case err == nil:
			return r.awaitVerdict(ctx, applied.value.(*fsm.StepResult)), nil
		case reason == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED && attempt < 3:
			if err := r.installSpec(ctx, key); err != nil {
				return nil, err
			}
		case reason == typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND && attempt < 3:
			// The model may have been imported into the catalog. The shard will follow the
			// catalog soon, but the caller is waiting, so do it now.
			exists, failed := r.catchUp(ctx, key)
			if failed != nil {
				return nil, failed
			}
			if !exists {
				return nil, err
			}
		default:
			return nil, err
		}
	}
}

// catchUp reads the catalog linearizably and brings the shard to the mode that the catalog
// has for a model. It reports whether the model exists.
func (r *replica) catchUp(ctx context.Context, key fsm.SpecKey) (exists bool, err error) {
	if err := r.node.catalog.refresh(ctx); err != nil {
		return false, err
	}
	m, ok := r.node.catalog.machine.Model(key)
	if !ok || m.Mode == typesv1.ModelMode_MODEL_MODE_ABSENT {
		return false, nil
	}
	// followCatalog does nothing if the shard has followed the catalog in the meantime.
	return true, notApplied(inDoubt(r.followCatalog(ctx, []fsm.ModelStatus{m})))
}

func (r *replica) leads() error {
	if _, ok := r.group.Leading(); ok {
		return nil
	}
	e := fsm.Errorf(typesv1.Reason_REASON_NOT_LEADER, "this node does not lead shard %d", r.id)
	e.Shard = r.id
	if id, ok := r.group.Leader(); ok && id != r.node.cfg.Self.GetId() {
		e.LeaderID = id
	}
	return e
}

// awaitVerdict returns the answer about a step. It waits for the verdict, but no longer
// than the node's JudgeBudget.
func (r *replica) awaitVerdict(ctx context.Context, res *fsm.StepResult) *spexv1.StepResponse {
	ctx, cancel := api.JudgeContext(ctx, r.node.cfg.JudgeBudget)
	defer cancel()
	return api.StepResponse(r.id, r.verdicts.Await(ctx, res, r.machine.Answer))
}

// serveSteps applies steps in waves. A wave has the next step of each instance, and those
// later steps of the instance that must fail if that step fails.
func (r *replica) serveSteps(ctx context.Context, principal string, steps []*spexv1.TransitionRequest) ([]*spexv1.TransitionResult, error) {
	results := make([]*spexv1.TransitionResult, len(steps))
	failed := map[fsm.Key]*fsm.Error{}
	judged, cancel := api.JudgeContext(ctx, r.node.cfg.JudgeBudget)
	defer cancel()
	for left, first := indices(len(steps)), true; len(left) > 0; first = false {
		wave, rest := nextWave(steps, left, r.nextSeq, r.node.catalog.writeLevel() >= fsm.LevelBehind)
		if err := r.applyWave(ctx, principal, steps, wave, results, failed); err != nil {
			if e := api.ErrorOf(err); e != nil && e.NotApplied && !first {
				// The waves before this one were applied, so NotApplied would be wrong.
				part := *e
				part.NotApplied = false
				err = &part
			}
			return nil, err
		}
		left = left[:0]
		for _, i := range rest {
			if before := failed[stepKey(steps[i])]; before != nil {
				// The reason is the same, so that the client retries both steps or
				// neither.
				e := fsm.Errorf(before.Reason, "not applied, because an earlier step of the same instance failed: %s", before.Message)
				e.Shard, e.CurrentSeq = before.Shard, before.CurrentSeq
				results[i] = failure(steps[i], e)
				continue
			}
			left = append(left, i)
		}
	}
	for i, res := range results {
		if resp := res.GetResponse(); resp.GetVerdict() == typesv1.Verdict_VERDICT_PENDING && resp.GetHeld() == nil {
			ref := fsm.StepRef{Key: stepKey(steps[i]), Incarnation: resp.GetIncarnation(), Seq: resp.GetSeq()}
			done := r.verdicts.Await(judged, &fsm.StepResult{Ref: ref, Verdict: resp.GetVerdict(), Duplicate: resp.GetDuplicate(), Index: resp.GetIndex()}, r.machine.Answer)
			if done.Verdict != typesv1.Verdict_VERDICT_PENDING {
				res.Outcome = &spexv1.TransitionResult_Response{Response: api.StepResponse(r.id, done)}
			}
		}
	}
	return results, nil
}

func indices(n int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = i
	}
	return list
}

// nextSeq is the sequence number that the next step of an instance gets, 0 if
// there is no such instance.
func (r *replica) nextSeq(key fsm.Key) uint64 {
	if v, ok := r.machine.Instance(key); ok {
		return v.Seq + 1
	}
	return 0
}

// nextWave splits the remaining steps into those that can be proposed together, and the
// rest. A step may join an earlier step of the same instance only if it must fail when the
// earlier step fails. That holds in two cases:
//   - The expected sequence numbers of the steps are consecutive, and begin with the
//     instance's next number or a later one. The later step also names the request of the
//     earlier one: another client's step may take the place of the earlier step, and then the
//     later one would have the right number. linked is set if all nodes know such steps.
//   - The instance has already passed the expected numbers. The shard then applies none of
//     the steps, and at most finds that they are duplicates.
//
// In all other cases, the steps of an instance are proposed one by one. The first step may
// fail because a step of another client has its number, and then the second step could still
// succeed.
func nextWave(steps []*spexv1.TransitionRequest, left []int, nextSeq func(fsm.Key) uint64, linked bool) (wave, rest []int) {
	type chain struct {
		last, next uint64
		closed     bool
	}
	chains := map[fsm.Key]*chain{}
	for _, i := range left {
		key, want := stepKey(steps[i]), steps[i].GetExpectedSeq()
		c := chains[key]
		if c == nil {
			chains[key] = &chain{last: want}
			wave = append(wave, i)
			continue
		}
		if c.next == 0 {
			c.next = max(nextSeq(key), 1)
		}
		chained := linked && c.last >= c.next && want == c.last+1
		past := want != 0 && want < c.next && c.last != 0 && c.last < c.next
		if c.closed || !chained && !past {
			c.closed = true
			rest = append(rest, i)
			continue
		}
		c.last = want
		wave = append(wave, i)
	}
	return wave, rest
}

func (r *replica) applyWave(ctx context.Context, principal string, steps []*spexv1.TransitionRequest, wave []int, results []*spexv1.TransitionResult, failed map[fsm.Key]*fsm.Error) error {
	cmds := make([]*statev1.Command, len(wave))
	last, level := make(map[fsm.Key]*statev1.Step, len(wave)), r.node.catalog.writeLevel()
	for n, i := range wave {
		cmds[n] = api.StepCommand(steps[i], callctx.LimitsFrom(ctx).In(steps[i].GetNamespace()))
		cmds[n].Principal = principal
		key := stepKey(steps[i])
		if before := last[key]; before != nil && level >= fsm.LevelBehind {
			fsm.PutBehind(cmds[n].GetStep(), before, level)
		}
		last[key] = cmds[n].GetStep()
	}
	applied, err := r.group.ProposeAll(ctx, cmds)
	if err != nil {
		// All steps have request ids: on a retry, the steps that were applied return the
		// same answers.
		return inDoubt(err)
	}
	for n, i := range wave {
		if e := applied[n].Result.Err; e != nil {
			failed[stepKey(steps[i])] = e
			results[i] = failure(steps[i], e)
			continue
		}
		res := applied[n].Result.Value.(*fsm.StepResult)
		results[i] = &spexv1.TransitionResult{RequestId: steps[i].GetRequestId(), Outcome: &spexv1.TransitionResult_Response{Response: api.StepResponse(r.id, res)}}
	}
	return nil
}

func stepKey(s *spexv1.TransitionRequest) fsm.Key {
	return fsm.Key{Namespace: s.GetNamespace(), ID: s.GetId()}
}

func failure(s *spexv1.TransitionRequest, err error) *spexv1.TransitionResult {
	return &spexv1.TransitionResult{RequestId: s.GetRequestId(), Outcome: &spexv1.TransitionResult_Error{Error: api.ErrorDetail(err)}}
}

func (r *replica) serveDelete(ctx context.Context, principal string, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error) {
	cmd := api.DeleteCommand(req)
	cmd.GetDeleteInstance().Specs = callctx.LimitsFrom(ctx).In(req.GetNamespace())
	cmd.Principal = principal
	applied, err := r.write(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return api.Deleted(applied.value.(*fsm.DeleteResult)), nil
}

// propose applies commands that this node created, within the route budget.
func (r *replica) propose(ctx context.Context, cmds []*statev1.Command) error {
	return r.proposeWithin(ctx, r.node.cfg.RouteBudget, cmds)
}

func (r *replica) proposeWithin(ctx context.Context, budget time.Duration, cmds []*statev1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	applied, err := r.group.ProposeAll(ctx, cmds)
	if err != nil {
		return err
	}
	for _, a := range applied {
		if a.Result.Err != nil {
			return a.Result.Err
		}
	}
	return nil
}
