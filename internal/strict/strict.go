// Package strict keeps requests from servers that would ignore some of their fields, as the first releases do.
//
// Asking a server for its version is not enough: behind a load balancer, or after a reconnect, the next call may reach
// another one. So the proof is a part of the call itself. A unary call has a second name, which only servers that refuse
// unknown fields serve. A stream stays with one server, which sends a header.
package strict

import (
	"slices"

	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/observed"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// Suffix makes the second name of InitInstance, Transition and TransitionBatch.
	Suffix = "Strict"
	// Header is in the response to Calls.
	Header = "spex-strict"
)

// InstanceService describes that service with the second names. Interceptors of the server see the first ones, so
// rights and metrics are the same for both.
func InstanceService() *grpc.ServiceDesc {
	service := spexv1.InstanceService_ServiceDesc
	service.Methods = slices.Clone(service.Methods)
	for _, m := range service.Methods {
		switch m.MethodName {
		case "InitInstance", "Transition", "TransitionBatch":
			m.MethodName += Suffix
			service.Methods = append(service.Methods, m)
		}
	}
	return &service
}

// Needed reports whether a request has fields that the first releases would ignore.
func Needed(request any) bool {
	switch r := request.(type) {
	case *spexv1.TransitionRequest:
		return len(r.GetData()) > 0 || r.GetQuietUntil() != nil || observed.Is(r)
	case *spexv1.InitInstanceRequest:
		return r.GetEventClock()
	case *spexv1.TransitionBatchRequest:
		return slices.ContainsFunc(r.GetTransitions(), func(step *spexv1.TransitionRequest) bool { return Needed(step) })
	}
	return false
}
