package backup

import (
	"crypto/sha256"
	"fmt"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// aheadSlack is how far a log may be ahead of a cluster's clock because of clock skew.
const aheadSlack = 30 * time.Second

// timeReset brings a backup whose logs are ahead of the clocks back to the present.
//
// The time of a running log cannot go back, since indexes, series and deadlines rely on its order. A restore can do it, because
// every record passes through it: each time of the log that lies in the future becomes the present, which keeps that order.
// Every step really happened before the restore, so no deadline passes early.
type timeReset struct {
	// now is the time of the new cluster's clock, in Unix nanoseconds.
	now int64
}

// newTimeReset returns the reset to the clock of the new cluster. target is the header of its catalog.
func newTimeReset(status *spexv1.GetStatusResponse, target *statev1.CatalogHeader) (*timeReset, error) {
	if by := aheadOf(status, target.GetTimeUnixNano()); by > aheadSlack {
		return nil, fmt.Errorf("the log of this cluster is %s ahead of its clock too, and nothing was restored: start its servers again with empty data directories", by)
	}
	return &timeReset{now: status.GetTime().AsTime().UnixNano()}, nil
}

// aheadOf returns how far a time in Unix nanoseconds is ahead of the clock of a cluster.
func aheadOf(status *spexv1.GetStatusResponse, at int64) time.Duration {
	return time.Unix(0, at).Sub(status.GetTime().AsTime()).Round(time.Second)
}

// warnIfAhead warns of a restore that carries a time in the future into the new cluster.
func warnIfAhead(restore *statev1.Restore, status *spexv1.GetStatusResponse, opts RestoreOptions) {
	if by := aheadOf(status, restore.GetTimeUnixNano()); status.GetTime() != nil && by > aheadSlack {
		opts.warn(fmt.Sprintf("the time in the backup is %s ahead of the cluster's clock: until then no deadline passes, and writes may fail. "+
			"If the clock is right, restore into empty servers again with --reset-time", by))
	}
}

// restore lets the logs of the new cluster continue from the present. It fails if the new cluster could not tell new requests from
// those that the old one has applied and forgotten.
func (t *timeReset) restore(r *statev1.Restore, opts RestoreOptions) error {
	if r.ForgottenThrough > t.now {
		through := time.Unix(0, r.ForgottenThrough).UTC().Format(time.RFC3339)
		if !opts.Force {
			return fmt.Errorf("the old cluster may have forgotten requests whose ids carry times up to %s, so a retry could be applied twice, and nothing was restored: "+
				"stop the programs whose clocks were ahead, delete the calls that they keep on disk, and add --force", through)
		}
		opts.warn("a retry from a program whose clock was ahead may be applied twice, if its request id carries a time up to " + through)
		r.ForgottenThrough = t.now
	}
	r.SetBackFrom = max(r.SetBackFrom, r.TimeUnixNano)
	r.TimeUnixNano = min(r.TimeUnixNano, t.now)
	// The records differ from those of a plain restore of the same backup, so neither may continue the other.
	other := sha256.Sum256(r.Backup)
	r.Backup = other[:]
	return nil
}
