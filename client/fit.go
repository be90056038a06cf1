package client

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// No caller waits for the refusal of a queued call or of a row of the outbox. So an unusable field must not cost the step.

// fit leaves out the fields of a call that a server would refuse, and returns their names.
func (c stepCall) fit() (dropped []string) {
	if r := c.init; r != nil {
		r.RequestId = usableRequestID(r.RequestId)
		r.Meta, dropped = protocol.FitMeta(r.Meta)
		return append(dropped, fitTime("event_time", &r.EventTime)...)
	}
	r := c.step
	r.RequestId = usableRequestID(r.RequestId)
	dropped = protocol.FitFields(r)
	dropped = append(dropped, fitTime("event_time", &r.EventTime)...)
	dropped = append(dropped, fitTime("quiet_until", &r.QuietUntil)...)
	return append(dropped, fitAfter(r)...)
}

// usableRequestID returns the hash of a request id that a server would refuse, as the clients of all languages do.
func usableRequestID(id string) string {
	if id == "" || spec.CheckRequestID("request_id", id) == nil {
		return id
	}
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(id)))
}

// fitTime removes a time that Unix nanoseconds cannot express, such as the zero time.Time.
func fitTime(name string, field **timestamppb.Timestamp) (dropped []string) {
	t := (*field).AsTime()
	if time.Unix(0, t.UnixNano()).Equal(t) {
		return nil
	}
	*field = nil
	return []string{name}
}

// fitAfter keeps the last causes of a step that a server takes.
func fitAfter(r *spexv1.TransitionRequest) (dropped []string) {
	given := len(r.After)
	for i, id := range r.After {
		r.After[i] = usableRequestID(id)
	}
	r.After = slices.DeleteFunc(r.After, func(id string) bool { return id == "" || id == r.RequestId })
	r.After = r.After[max(0, len(r.After)-protocol.MaxCauses):]
	if len(r.After) == given {
		return nil
	}
	return []string{"after"}
}
