package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type diagnosisServer struct {
	spexv1.UnimplementedDiagnosisServiceServer
	backend Backend
}

// Diagnose says what the instances of a deviation have in common.
func (s *diagnosisServer) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	if err := api.CheckDiagnose(req); err != nil {
		return nil, err
	}
	return s.backend.Diagnose(ctx, req)
}

// ListAffected returns a page of the instances of a deviation.
func (s *diagnosisServer) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	if err := api.CheckAffected(req); err != nil {
		return nil, err
	}
	return s.backend.ListAffected(ctx, req)
}
