package transport

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ChunkBytes is the approximate size of the data in one message of a download. Clients should use
// the same size for the messages of an upload.
const ChunkBytes = 256 << 10

// ApplySpecification collects the pieces of a specification, checks it and passes it to the
// backend.
func (s *apiServer) ApplySpecification(stream grpc.ClientStreamingServer[spexv1.ApplySpecificationRequest, spexv1.ApplySpecificationResponse]) error {
	req, err := receiveSpecification(stream)
	if err != nil {
		return err
	}
	if err := checkSpecElements(req.Data); err != nil {
		return err
	}
	m := new(typesv1.Specification)
	if err := proto.Unmarshal(req.Data, m); err != nil {
		return refusal.Errorf(typesv1.Reason_REASON_DESERIALISATION_FAILED,
			"data is not an encoded spex.types.v1.Specification: %v; send all pieces of the encoded specification, in order", err)
	}
	if err := api.CheckKnown(m); err != nil {
		return err
	}
	parsed, err := compile.Request(m)
	if err != nil {
		return api.Refusal(err)
	}
	if err := guard.From(stream.Context()).CheckSpec(spexv1.SpecificationService_ApplySpecification_FullMethodName, req.Namespace, parsed.Name); err != nil {
		return err
	}
	response, err := s.backend.ApplySpecification(stream.Context(), req.Namespace, parsed, req.Options)
	if err != nil {
		return err
	}
	return stream.SendAndClose(response)
}

// receiveSpecification joins the pieces into one request. It refuses the upload as soon as the pieces together
// are too large, so that a caller cannot fill the memory.
func receiveSpecification(stream grpc.ClientStreamingServer[spexv1.ApplySpecificationRequest, spexv1.ApplySpecificationResponse]) (*spexv1.ApplySpecificationRequest, error) {
	req := new(spexv1.ApplySpecificationRequest)
	for n := 0; ; n++ {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if n == 0 {
			req.Namespace, req.Options = piece.GetNamespace(), piece.GetOptions()
			if err := cmp.Or(api.CheckNamespace(&req.Namespace), api.CheckApplyOptions(req.Options)); err != nil {
				return nil, err
			}
		} else if piece.GetNamespace() != "" {
			return nil, api.Malformed("namespace", "is set after the first message", "set it in the first message only")
		} else if piece.GetOptions() != nil {
			return nil, api.Malformed("options", "is set after the first message", "set it in the first message only")
		}
		if len(req.Data)+len(piece.GetData()) > api.MaxUploadBytes {
			return nil, api.OverLimit("data", fmt.Sprintf("has more than %d bytes in all, which is the limit", api.MaxUploadBytes),
				fmt.Sprintf("a specification has at most %d transitions", spec.MaxTransitions))
		}
		req.Data = append(req.Data, piece.GetData()...)
	}
	if len(req.Data) == 0 {
		return nil, refusal.Errorf(typesv1.Reason_REASON_UPLOAD_INCOMPLETE,
			"data is empty; send an encoded spex.types.v1.Specification in one or more messages before closing the stream")
	}
	return req, nil
}

// ImportModel collects the transitions of a model and passes them to the backend.
func (s *apiServer) ImportModel(stream grpc.ClientStreamingServer[spexv1.ImportModelRequest, spexv1.ImportModelResponse]) error {
	var first *spexv1.ImportModelRequest
	var transitions []*typesv1.Transition
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if first == nil {
			first = piece
			if err := api.CheckNamed(&first.Namespace, "spec", first.Spec); err != nil {
				return err
			}
			if mode := first.Mode; mode < spexv1.ImportMode_IMPORT_MODE_UNSPECIFIED || mode > spexv1.ImportMode_IMPORT_MODE_REPLACE {
				return api.Malformed("mode", fmt.Sprintf("has the unknown value %d", mode), "use MERGE (1) or REPLACE (2)")
			}
			if err := api.CheckForbidden(first.Forbidden); err != nil {
				return err
			}
		} else if piece.GetNamespace() != "" || piece.GetSpec() != "" || piece.GetLearning() || piece.GetMode() != 0 || piece.GetForbidden() != nil {
			return api.Malformed("namespace, spec, learning, mode or forbidden", "is set after the first message", "set them in the first message only")
		}
		if err := api.CheckImportSize(len(transitions) + len(piece.GetTransitions())); err != nil {
			return err
		}
		for _, t := range piece.GetTransitions() {
			if err := api.CheckModelTransition(len(transitions), t); err != nil {
				return err
			}
			transitions = append(transitions, t)
		}
	}
	if first == nil {
		return refusal.Errorf(typesv1.Reason_REASON_UPLOAD_INCOMPLETE,
			"the stream was closed without a message; name the specification in the first message")
	}
	first.Transitions = transitions
	response, err := s.backend.TakeModel(stream.Context(), first)
	if err != nil {
		return err
	}
	return stream.SendAndClose(response)
}
