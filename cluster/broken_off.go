//go:build !spexbroken

package cluster

import (
	"context"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// judgeTwice does nothing in this build. Only builds with the tag spexbroken break
// guarantees on purpose; see package internal/sys/broken.
func judgeTwice(context.Context, *replica, []*statev1.Command) {}
