package main

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// changeAnswers returns a fault that lets change edit a copy of each answer.
func changeAnswers(change func(answer proto.Message)) fault {
	return func(_ any, serve func() (any, error)) (any, error) {
		resp, err := serve()
		if err != nil {
			return nil, err
		}
		answer := proto.Clone(resp.(proto.Message))
		change(answer)
		return answer, nil
	}
}

// silentShard adds to listings that a second shard did not answer.
func silentShard() fault {
	failures := []*spexv1.ShardFailure{{Shard: 2, Error: &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_NO_LEADER, Message: "no leader"}}}
	return changeAnswers(func(answer proto.Message) {
		switch a := answer.(type) {
		case *spexv1.ListInstancesResponse:
			a.Failures = failures
		case *spexv1.ListDeviationsResponse:
			a.Failures = failures
		}
	})
}

// slowJudge answers PENDING for each step of a batch that deviates, so often before it tells the verdict.
func slowJudge(times int) fault {
	var mu sync.Mutex // guards asked
	asked := map[string]int{}
	delay := func(r *spexv1.StepResponse) {
		if r == nil || r.GetVerdict() == typesv1.Verdict_VERDICT_OK {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		key := fmt.Sprint(r.GetId(), " ", r.GetSeq())
		if asked[key]++; asked[key] <= times {
			r.Verdict, r.Conformance, r.Judgement, r.Explanation, r.Rejected = typesv1.Verdict_VERDICT_PENDING, client.ConformancePending, nil, "", false
		}
	}
	return changeAnswers(func(answer proto.Message) {
		switch a := answer.(type) {
		case *spexv1.StepResponse:
			delay(a)
		case *spexv1.TransitionBatchResponse:
			for _, result := range a.GetResults() {
				delay(result.GetResponse())
			}
		}
	})
}

// shortPages cuts histories into pages of two steps, as a server does with large steps.
func shortPages(req any, serve func() (any, error)) (any, error) {
	if r, ok := req.(*spexv1.GetHistoryRequest); ok {
		r.PageSize = 2
	}
	return serve()
}

// rejectsNew answers as if on_error made an error of each step that was never seen before.
var rejectsNew = changeAnswers(func(answer proto.Message) {
	if a, ok := answer.(*spexv1.StepResponse); ok && a.GetConformance() == "new" {
		a.Rejected = true
	}
})
