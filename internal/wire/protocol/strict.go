package protocol

import (
	"slices"

	"google.golang.org/grpc"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has what the Go client of v0.8.0 asks of a server, as proof that it refuses unknown fields: a second name for each unary
// call with steps, and a header for a stream. Both names have one handler.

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
