package protocol

import (
	"slices"

	"google.golang.org/grpc"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file keeps requests from servers that would ignore some of their fields, as the first releases do.
//
// Asking a server for its version is not enough: behind a load balancer, or after a reconnect, the next call may reach
// another one. So the proof is a part of the call itself. A unary call has a second name, which only servers that refuse
// unknown fields serve. A stream stays with one server, which sends a header.

const (
	// StrictSuffix makes the second name of InitInstance, Transition and TransitionBatch.
	StrictSuffix = "Strict"
	// StrictHeader is in the response to Calls.
	StrictHeader = "spex-strict"
)

// StrictInstanceService describes InstanceService with the second names. Interceptors of the server see the first ones, so
// rights and metrics are the same for both.
func StrictInstanceService() *grpc.ServiceDesc {
	service := spexv1.InstanceService_ServiceDesc
	service.Methods = slices.Clone(service.Methods)
	for _, m := range service.Methods {
		switch m.MethodName {
		case "InitInstance", "Transition", "TransitionBatch":
			m.MethodName += StrictSuffix
			service.Methods = append(service.Methods, m)
		}
	}
	return &service
}

// NeedsStrict reports whether a request has fields that the first releases would ignore.
func NeedsStrict(request any) bool {
	switch r := request.(type) {
	case *spexv1.TransitionRequest:
		return len(r.GetData()) > 0 || r.GetQuietUntil() != nil || Observed(r)
	case *spexv1.InitInstanceRequest:
		return r.GetEventClock()
	case *spexv1.TransitionBatchRequest:
		return slices.ContainsFunc(r.GetTransitions(), func(step *spexv1.TransitionRequest) bool { return NeedsStrict(step) })
	}
	return false
}
