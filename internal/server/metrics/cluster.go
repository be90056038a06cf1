package metrics

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/internal/auth"
)

// maxTokens bounds the tokens with time series. Those whose expiry is nearest to the present have them.
const maxTokens = 500

var (
	shards         = describe("shards", "Shards of the whole cluster.")
	restorePending = describe("restore_pending", "1 while the cluster refuses programs because a restore has not begun or not finished.")
	tokenExpiry    = describe("token_expiry_timestamp_seconds", "When a token expires, for the 500 tokens whose expiry is nearest. The label has its id.", "token")
	tokenLifetime  = describe("token_lifetime_seconds", "Time from the creation of a token to its expiry.", "token")
)

// cluster reports what every node knows from the catalog, so that alerts about it outlast a change of the leader.
func (c collector) cluster(gauge func(*prometheus.Desc, float64, ...string), now time.Time) {
	if at := c.node.LastBackup(); !at.IsZero() {
		gauge(lastBackup, float64(at.Unix()))
	}
	if c.node.Shards != nil {
		gauge(shards, float64(c.node.Shards()))
	}
	if c.node.RestorePending != nil {
		gauge(restorePending, one(c.node.RestorePending()))
	}
	if c.node.Holders == nil {
		return
	}
	expiring := slices.DeleteFunc(slices.Clone(c.node.Holders()), func(h auth.Holder) bool { return h.ExpiresAt.IsZero() })
	slices.SortStableFunc(expiring, func(a, b auth.Holder) int { return cmp.Compare(a.ExpiresAt.Sub(now).Abs(), b.ExpiresAt.Sub(now).Abs()) })
	for _, h := range expiring[:min(len(expiring), maxTokens)] {
		gauge(tokenExpiry, float64(h.ExpiresAt.Unix()), h.ID)
		gauge(tokenLifetime, h.ExpiresAt.Sub(h.CreatedAt).Seconds(), h.ID)
	}
}
