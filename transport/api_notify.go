package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SendTestNotification has nodes send a test message to their receiver of notifications.
func (s *apiServer) SendTestNotification(ctx context.Context, req *spexv1.SendTestNotificationRequest) (*spexv1.SendTestNotificationResponse, error) {
	if err := api.CheckSendTestNotification(req); err != nil {
		return nil, err
	}
	return s.backend.SendTestNotification(ctx, req)
}
