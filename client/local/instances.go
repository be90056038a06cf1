package local

import (
	"context"
	"errors"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// InitInstance begins an instance.
func (e *engine) InitInstance(ctx context.Context, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	if err := api.CheckInit(req, nil); err != nil {
		return nil, e.refuse(ctx, accounts.AsStep(req), err)
	}
	return e.beginInstance(ctx, machine.SpecKey{Namespace: req.Namespace, Name: req.Spec, Version: req.SpecVersion}, func(version uint64, refused string) *statev1.Command {
		return api.InitCommand(req, version, refused)
	})
}

// MockInstance puts an instance straight into a state.
func (e *engine) MockInstance(ctx context.Context, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error) {
	if err := api.CheckMock(req, nil); err != nil {
		return nil, clientError(err)
	}
	return e.beginInstance(ctx, machine.SpecKey{Namespace: req.Namespace, Name: req.Spec, Version: req.SpecVersion}, func(version uint64, refused string) *statev1.Command {
		return api.MockCommand(req, version, refused)
	})
}

// beginInstance applies a command that may begin an instance in the version of the
// specification that the caller asks for; 0 means the newest. If necessary, it first
// installs the version on the shard. The newest version may have been retired while the
// command waited for its turn: then beginInstance tries once more.
func (e *engine) beginInstance(ctx context.Context, asked machine.SpecKey, command func(version uint64, refused string) *statev1.Command) (*spexv1.StepResponse, error) {
	for again := false; ; again = true {
		key, refused := asked, ""
		key.Version, refused = e.catalog.VersionForNew(asked.Namespace, asked.Name, asked.Version)
		value, err := e.write(ctx, command(key.Version, refused))
		if refusal.ReasonOf(err) == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED {
			if err = e.alone(ctx, func() error { return e.install(key) }); err == nil {
				value, err = e.write(ctx, command(key.Version, refused))
			}
		}
		if err == nil {
			return e.respond(ctx, value.(*fsm.StepResult))
		}
		behind := asked.Version == 0 && refused == "" && refusal.ReasonOf(err) == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND
		if again || !behind {
			return nil, clientError(err)
		}
	}
}

// Transition records one step.
func (e *engine) Transition(ctx context.Context, req *spexv1.TransitionRequest) (*spexv1.StepResponse, error) {
	if err := api.CheckTransition(req, nil); err != nil {
		return nil, e.refuse(ctx, req, err)
	}
	if req.Spec != "" {
		return e.beginInstance(ctx, machine.SpecKey{Namespace: req.Namespace, Name: req.Spec, Version: req.SpecVersion}, func(version uint64, refused string) *statev1.Command {
			cmd := api.StepCommand(req, nil)
			o := cmd.GetStep().GetObservation()
			o.SpecVersion, o.Refused = version, refused
			return cmd
		})
	}
	value, err := e.write(ctx, api.StepCommand(req, nil))
	if err != nil {
		return nil, clientError(err)
	}
	return e.respond(ctx, value.(*fsm.StepResult))
}

// refuse counts a malformed request, marks its instance, and returns its error.
func (e *engine) refuse(ctx context.Context, req *spexv1.TransitionRequest, why error) error {
	r := accounts.Refusal{Namespace: req.Namespace, Spec: req.Spec, Instance: req.Id, Reason: refusal.ReasonOf(why)}
	if counts := r.Counts(ctx, e.catalog); len(counts) > 0 {
		// If the count cannot be stored, the next valid request says why.
		_, _ = e.write(ctx, &statev1.Command{Kind: &statev1.Command_CountRecords{CountRecords: &statev1.CountRecords{Counts: counts}}})
	}
	if mark := accounts.MarkOfRefused(req.Namespace, req, r.Reason, nil); mark != nil {
		_, _ = e.write(ctx, &statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: mark}})
	}
	return clientError(why)
}

// respond returns the response to a step, with its verdict if that comes in time.
func (e *engine) respond(ctx context.Context, res *fsm.StepResult) (*spexv1.StepResponse, error) {
	res = e.awaitVerdict(ctx, res)
	if err := e.checkReads(nil); err != nil {
		return nil, err
	}
	return api.StepResponse(shardID, res), nil
}

// DeleteInstance deletes an instance.
func (e *engine) DeleteInstance(ctx context.Context, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error) {
	if err := api.CheckDelete(req, nil); err != nil {
		return nil, clientError(err)
	}
	value, err := e.write(ctx, api.DeleteCommand(req))
	if err != nil {
		return nil, clientError(err)
	}
	return api.Deleted(value.(*fsm.DeleteResult)), nil
}

func (e *engine) checkOpen() error {
	select {
	case <-e.stop:
		return errClosed
	default:
		return nil
	}
}

// read returns the log index at which a read takes place. It returns an error if the read
// asks for a later index.
func (e *engine) read(minIndex uint64) (*spexv1.ReadInfo, error) {
	if err := e.checkOpen(); err != nil {
		return nil, err
	}
	info := &spexv1.ReadInfo{Shard: shardID, Index: e.shard.Applied()}
	if minIndex > info.Index {
		return nil, refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the log has not reached min_index %d: its newest index is %d", minIndex, info.Index)
	}
	return info, nil
}

// GetInstance reads an instance.
func (e *engine) GetInstance(_ context.Context, req *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error) {
	if err := api.CheckGet(req); err != nil {
		return nil, clientError(err)
	}
	info, err := e.read(req.MinIndex)
	if err != nil {
		return nil, clientError(err)
	}
	resp, err := e.reader.Instance(req, info)
	if err := e.checkReads(err); err != nil {
		return nil, err
	}
	return resp, nil
}

// GetHistory reads a page of the steps of an instance.
func (e *engine) GetHistory(_ context.Context, req *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
	if err := api.CheckHistory(req); err != nil {
		return nil, clientError(err)
	}
	info, err := e.read(req.MinIndex)
	if err != nil {
		return nil, clientError(err)
	}
	resp, err := e.reader.History(req, info, historyTokens{})
	if err := e.checkReads(err); err != nil {
		return nil, err
	}
	return resp, nil
}

// ListInstances returns a page of the instances, in the order of their ids or of time.
func (e *engine) ListInstances(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	if err := api.CheckList(req); err != nil {
		return nil, clientError(err)
	}
	kind := byte(listToken)
	if req.Order != spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED {
		kind = timeToken
	}
	after, err := openToken(kind, req.PageToken)
	if err != nil {
		return nil, clientError(err)
	}
	info, err := e.read(0)
	if err != nil {
		return nil, clientError(err)
	}
	resp, err := e.reader.List(ctx, req, string(after), info)
	if errors.Is(err, query.ErrStopped) {
		err = ctx.Err()
	}
	if err := e.checkReads(err); err != nil {
		return nil, err
	}
	resp.NextPageToken = sealNext(kind, resp.NextPageToken)
	return resp, nil
}
