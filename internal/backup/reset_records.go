package backup

import (
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// logTimes has, for each message, the fields that hold a time of the log in Unix nanoseconds. Event times and the expiries that
// people have chosen are not among them.
var logTimes = map[protoreflect.Name][]protoreflect.Name{
	"Charge":            {"happened"},
	"CommitLoss":        {"time"},
	"DeadlineDoubt":     {"since"},
	"Decision":          {"time", "seen_time", "assigned_time"},
	"Deviation":         {"time_unix_nano"},
	"DeviationRecord":   {"first_time", "last_time", "last_stored_time", "consequence_happened"},
	"EndedRollout":      {"began", "ended"},
	"Heir":              {"since", "until"},
	"ImpactRecord":      {"forgotten_through"},
	"InstanceRecord":    {"created_at", "deleted_at"},
	"LedgerRecord":      {"last_time", "earlier_happened"},
	"LostStepRecord":    {"time", "lost_time"},
	"MissingStep":       {"from", "until"},
	"ModelEvent":        {"time", "first_time"},
	"OrderRecord":       {"exact_since"},
	"OutboxProgress":    {"stored_until", "begun_until", "time"},
	"OverflowRecord":    {"last_stored_time"},
	"PositionRecord":    {"time"},
	"RareEvidence":      {"entered", "progressed", "revised_time"},
	"ReleaseRecord":     {"first_time", "last_time", "first_happened"},
	"ReportRecord":      {"time", "step_time"},
	"ReviewRecord":      {"time"},
	"SeenRecord":        {"at"},
	"Sighting":          {"time"},
	"SourceMemo":        {"time"},
	"SpecVersionRecord": {"applied_at"},
	"StepRecord":        {"time"},
	"StrayLoss":         {"from", "until"},
	"Tally":             {"first_time", "last_time"},
	"Token":             {"created_at"},
	"Undone":            {"since"},
	"UnreadRows":        {"from", "until"},
	"Watermark":         {"until", "time", "lost_time", "gap_time"},
}

// record changes the times in a record that lie in the future. It does nothing if t is nil.
func (t *timeReset) record(rec *statev1.Record) {
	if t != nil {
		t.message(rec.ProtoReflect())
	}
}

// identifier is record for an identifier of a version, with its deadlines and totals. v is nil if the version is gone.
func (t *timeReset) identifier(i *identifier, v *version) {
	if t == nil {
		return
	}
	for _, rec := range i.records {
		t.record(rec)
	}
	if state := i.head.GetRules(); state != nil && v != nil {
		v.rules.ResetTime(state, t.now)
	}
	for _, saved := range i.head.GetOrder().GetSaved() {
		if saved.Rules != nil && v != nil {
			v.rules.ResetTime(saved.Rules, t.now)
		}
	}
}

func (t *timeReset) message(m protoreflect.Message) {
	for _, name := range logTimes[m.Descriptor().Name()] {
		field := m.Descriptor().Fields().ByName(name)
		if m.Get(field).Int() > t.now {
			m.Set(field, protoreflect.ValueOfInt64(t.now))
		}
	}
	switch m := m.Interface().(type) {
	case *statev1.DeviationRecord:
		m.Course = t.course(m.Course)
	case *statev1.LedgerRecord:
		m.Course = t.course(m.Course)
	case *statev1.Tally:
		m.Minutes, m.Hours = t.series(m.Minutes, time.Minute), t.series(m.Hours, time.Hour)
	case *statev1.HeldStepRecord: // the hold keeps its length
		by := max(m.Time-t.now, 0)
		m.Time, m.Until = m.Time-by, m.Until-by
	case *typesv1.LostCommit:
		m.Time = t.timestamp(m.Time)
	case *typesv1.RuleCounts:
		m.LastViolationTime, m.LastUncheckedTime = t.timestamp(m.LastViolationTime), t.timestamp(m.LastUncheckedTime)
	}
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil || field.IsMap():
		case field.IsList():
			for i := range v.List().Len() {
				t.message(v.List().Get(i).Message())
			}
		default:
			t.message(v.Message())
		}
		return true
	})
}

func (t *timeReset) timestamp(at *timestamppb.Timestamp) *timestamppb.Timestamp {
	if now := time.Unix(0, t.now); at != nil && at.AsTime().After(now) {
		return timestamppb.New(now)
	}
	return at
}

// course counts the future of a stored ledger.Course for the present minute.
func (t *timeReset) course(flat []int64) []int64 {
	for i := 0; i < len(flat); i += 2 {
		flat[i] = min(flat[i], t.now/int64(time.Minute))
	}
	return ledger.CourseOf(flat).Plus(ledger.Course{}).Flat()
}

// series counts the future of a series of a tally for the present unit of time.
func (t *timeReset) series(pairs []uint32, unit time.Duration) []uint32 {
	for i := 0; i < len(pairs); i += 2 {
		pairs[i] = min(pairs[i], uint32(t.now/int64(unit)))
	}
	return merge(pairs, nil)
}
