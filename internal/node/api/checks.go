package api

import (
	"errors"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/codec"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// DefaultNamespace is the namespace of a request that names none.
const DefaultNamespace = "default"

// Limits and defaults of the API beyond those of the package spec.
const (
	// DefaultListPage is the page size of ListInstances when the request gives none.
	DefaultListPage = 100
	// DefaultDeviations is the limit of ListDeviations when the request gives none.
	DefaultDeviations = 1000
	// MaxDeviations bounds the deviations of one answer.
	MaxDeviations = 10_000
	// MaxOccurrences bounds the occurrences of each deviation in an answer.
	MaxOccurrences = 1000
	// MaxPageTokenBytes bounds a page token. No backend may create a longer one.
	MaxPageTokenBytes = 4 << 10
	// MaxUploadBytes bounds an encoded specification. It is twice the size of spec.MaxTransitions
	// transitions whose names have the full length.
	MaxUploadBytes = 2 * spec.MaxTransitions * (3*spec.MaxNameBytes + 32)
	// MaxReviewed bounds the transitions of one acceptance or rejection.
	MaxReviewed = catalog.MaxReviewed
	// MaxOwnerBytes and MaxReasonBytes bound the texts that state who reviewed a deviation, and
	// why.
	MaxOwnerBytes  = catalog.MaxOwnerBytes
	MaxReasonBytes = catalog.MaxReasonBytes
	// MaxModelEvents bounds the events that are kept in the history of a model.
	MaxModelEvents = catalog.MaxModelEvents
)

// Limits and defaults of Watch.
const (
	// DefaultHeartbeat is the heartbeat of a watch whose request gives none: the longest time
	// without a response.
	DefaultHeartbeat = 10 * time.Second
	// MinHeartbeat and MaxHeartbeat bound the heartbeat that a request may give.
	MinHeartbeat, MaxHeartbeat = 100 * time.Millisecond, time.Minute
	// MaxWatchSpecs bounds the specifications that a watch names.
	MaxWatchSpecs = 100
	// MaxCursorBytes bounds a cursor. Even the cursor of a cluster with ring.MaxShards shards is
	// shorter.
	MaxCursorBytes = 32 << 10
)

// The first and the last time that 64 bits can hold as nanoseconds since 1970.
var (
	minEventTime = time.Unix(0, math.MinInt64).UTC()
	maxEventTime = time.Unix(0, math.MaxInt64).UTC()
)

// checks keeps the first error that is found in a request.
type checks struct{ err error }

// add stores err if it is the first error.
func (c *checks) add(err error) {
	if c.err == nil && err != nil {
		c.err = Refusal(err)
	}
}

// Refusal converts the error of a check to an *refusal.Error, which has a reason. It returns nil for
// nil, and an error that already has a reason unchanged.
func Refusal(err error) error {
	var field *spec.FieldError
	if !errors.As(err, &field) {
		var e *refusal.Error
		if err == nil || errors.As(err, &e) {
			return err
		}
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "%v", err)
	}
	reason := typesv1.Reason_REASON_INVALID_ARGUMENT
	switch field.Kind {
	case spec.Limit:
		reason = typesv1.Reason_REASON_LIMIT_EXCEEDED
	case spec.Reserved:
		reason = typesv1.Reason_REASON_RESERVED_NAME
	}
	return refusal.Errorf(reason, "%v", err)
}

// Malformed returns the error for a field that does not have the right form, with
// REASON_INVALID_ARGUMENT.
func Malformed(field, problem, hint string) error {
	return Refusal(&spec.FieldError{Field: field, Problem: problem, Hint: hint, Kind: spec.Malformed})
}

// OverLimit returns the error for a field that exceeds a limit, with REASON_LIMIT_EXCEEDED.
func OverLimit(field, problem, hint string) error {
	return Refusal(&spec.FieldError{Field: field, Problem: problem, Hint: hint, Kind: spec.Limit})
}

// namespace replaces an empty namespace by the default, and checks any other.
func (c *checks) namespace(v *string) {
	if *v == "" {
		*v = DefaultNamespace
		return
	}
	c.add(spec.CheckNamespace("namespace", *v))
}

// consistency replaces an unspecified consistency by the default, and checks any other.
func (c *checks) consistency(v *spexv1.Consistency) {
	switch *v {
	case spexv1.Consistency_CONSISTENCY_UNSPECIFIED:
		*v = spexv1.Consistency_CONSISTENCY_LINEARIZABLE
	case spexv1.Consistency_CONSISTENCY_LINEARIZABLE, spexv1.Consistency_CONSISTENCY_STALE:
	default:
		c.add(Malformed("consistency", fmt.Sprintf("has the unknown value %d", int32(*v)), "use LINEARIZABLE (1) or STALE (2)"))
	}
}

// count checks a page size or a limit that a request gives. It replaces 0 by the default, which is
// the parameter absent, and refuses a value above the parameter limit.
func (c *checks) count(field string, v *uint32, absent, limit uint32) {
	if *v == 0 {
		*v = absent
	}
	if *v > limit {
		c.add(OverLimit(field, fmt.Sprintf("is %d, the limit is %d", *v, limit), "ask for fewer"))
	}
}

func (c *checks) pageToken(v string) {
	if len(v) > MaxPageTokenBytes {
		c.add(OverLimit("page_token", fmt.Sprintf("is %d bytes long, the limit is %d", len(v), MaxPageTokenBytes),
			"pass the next_page_token of the answer before"))
	}
}

// selection has the fields of a request that select instances.
type selection interface {
	GetSpec() string
	GetState() string
	GetWhere() string
	GetStuckNanos() int64
	GetPageToken() string
}

func (c *checks) selection(r selection) {
	if v := r.GetSpec(); v != "" {
		c.add(spec.CheckSpecName("spec", v))
	}
	if v := r.GetState(); v != "" {
		c.add(spec.CheckState("state", v))
	}
	c.pageToken(r.GetPageToken())
	c.where(r.GetWhere())
	c.stuck(r.GetStuckNanos())
}

// where checks only the length and the encoding of an expression. The backend compiles it.
func (c *checks) where(v string) {
	if len(v) > query.MaxBytes {
		c.add(OverLimit("where", fmt.Sprintf("is %d bytes long, the limit is %d", len(v), query.MaxBytes), "write a shorter expression"))
	}
	if !utf8.ValidString(v) {
		c.add(Malformed("where", "is not valid UTF-8", "write text"))
	}
}

func (c *checks) stuck(v int64) {
	if v < 0 {
		c.add(Malformed("stuck_nanos", fmt.Sprintf("is %d", v), "give a duration above 0, or 0 for instances of any age"))
	}
}

// eventTime checks an event time. It removes the event time 1970-01-01 00:00:00 UTC: logs without
// times contain it, and in the stored state it means that a step has no event time.
func (c *checks) eventTime(field string, v **timestamppb.Timestamp) {
	if *v == nil {
		return
	}
	if err := (*v).CheckValid(); err != nil {
		c.add(Malformed(field, "is not a time: "+err.Error(), "give seconds since 1970 and 0 to 999,999,999 nanoseconds"))
		return
	}
	t := (*v).AsTime()
	if t.Before(minEventTime) || t.After(maxEventTime) {
		c.add(Malformed(field, fmt.Sprintf("%s is out of range", t.Format(time.RFC3339)), "times from 1678 to 2261 can be kept"))
		return
	}
	if t.UnixNano() == 0 {
		*v = nil
	}
}

// commandSize checks the size of a whole command. Fields within their own limits cannot make a
// command too large, but fields that this release does not know can.
func (c *checks) commandSize(m proto.Message) {
	if n := codec.Size(m); n > spec.MaxCommandBytes {
		c.add(OverLimit("request", fmt.Sprintf("is %d bytes long, the limit is %d", n, spec.MaxCommandBytes), "send fewer or shorter fields"))
	}
}

// RequestIDs creates the id of a request that has none.
type RequestIDs func() (string, error)

// requestID checks a request id, or creates one if it is empty and ids is not nil. If timed is set,
// a given id must be a UUIDv7, which contains its time. The error for any other id tells the client
// to use a UUIDv7, or to set another field, whose name is in the parameter anchor.
func (c *checks) requestID(ids RequestIDs, v *string, timed bool, anchor string) {
	if *v == "" && ids != nil {
		id, err := ids()
		if err != nil {
			c.add(refusal.Errorf(typesv1.Reason_REASON_INTERNAL, "could not create a request id: %v", err))
		}
		*v = id
		return
	}
	if err := spec.CheckRequestID("request_id", *v); err != nil {
		c.add(err)
		return
	}
	if timed && !isUUIDv7(*v) {
		c.add(Malformed("request_id", fmt.Sprintf("%q is not a UUIDv7", *v), fmt.Sprintf(
			"without the time in a UUIDv7, a late retry would look like a new request: use a UUIDv7, or set %s", anchor)))
	}
}

// isUUIDv7 reports whether v is a UUIDv7 in its usual form of 36 characters.
func isUUIDv7(v string) bool {
	if len(v) != 36 {
		return false
	}
	id, err := uuid.Parse(v)
	return err == nil && id.Version() == 7 && id.Variant() == uuid.RFC4122
}

// remark checks a text that people write for other people, such as an owner or a reason. It must
// not be empty.
func (c *checks) remark(field, v string, limit int, hint string) {
	switch {
	case v == "":
		c.add(Malformed(field, "is empty", hint))
	case len(v) > limit:
		c.add(OverLimit(field, fmt.Sprintf("is %d bytes long, the limit is %d", len(v), limit), "make it shorter"))
	case !utf8.ValidString(v):
		c.add(Malformed(field, "is not UTF-8", "encode it as UTF-8"))
	}
}

// until checks the time at which an acceptance ends. It does not check whether that time has
// passed: the clock of the log decides that.
func (c *checks) until(v *timestamppb.Timestamp) {
	if v == nil {
		return
	}
	if err := v.CheckValid(); err != nil {
		c.add(Malformed("expires_at", "is not a time: "+err.Error(), "give seconds since 1970 and 0 to 999,999,999 nanoseconds"))
		return
	}
	// In the stored state, 0 means that an acceptance has no end.
	if t := v.AsTime(); !t.After(time.Unix(0, 0)) || t.After(maxEventTime) {
		c.add(Malformed("expires_at", fmt.Sprintf("%s is out of range", t.Format(time.RFC3339)), "give a future time, up to 2261"))
	}
}

func (c *checks) heartbeat(v **durationpb.Duration) {
	if *v == nil {
		*v = durationpb.New(DefaultHeartbeat)
		return
	}
	d := (*v).AsDuration()
	if (*v).CheckValid() != nil || d < MinHeartbeat || d > MaxHeartbeat {
		c.add(Malformed("heartbeat", fmt.Sprintf("is %v", d), fmt.Sprintf("give a duration from %v to %v", MinHeartbeat, MaxHeartbeat)))
	}
}
