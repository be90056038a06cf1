package api

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	invalid  = typesv1.Reason_REASON_INVALID_ARGUMENT
	limit    = typesv1.Reason_REASON_LIMIT_EXCEEDED
	reserved = typesv1.Reason_REASON_RESERVED_NAME
	fine     = typesv1.Reason_REASON_UNSPECIFIED
)

// fieldValue is a value that a field may have, and what is said about it.
type fieldValue struct {
	name  string
	value any
	want  typesv1.Reason
}

var (
	deviationIDs = []fieldValue{{"one", []string{"00ff00ff00"}, fine}, {"capitals", []string{"00FF00FF00"}, invalid}, {"short", []string{"00ff"}, invalid},
		{"too many", slices.Repeat([]string{"00ff00ff00"}, MaxDeviationIDs+1), limit}}
	moments = []fieldValue{{"some", &timestamppb.Timestamp{Seconds: 2e9}, fine}, {"before 1970", &timestamppb.Timestamp{Seconds: -1}, invalid}, {"far", &timestamppb.Timestamp{Seconds: 2e10}, invalid}}
)

func text(n int) string { return strings.Repeat("x", n) }

// multi has n bytes of which most belong to characters of two bytes: limits count bytes.
func multi(n int) string { return strings.Repeat("é", n/2) + text(n%2) }

// texts are the values that cross every rule of a text of 1 to n bytes.
func texts(n int, empty typesv1.Reason) []fieldValue {
	return []fieldValue{
		{"empty", "", empty},
		{"one byte", "x", fine},
		{"full length", text(n), fine},
		{"full length in two-byte characters", multi(n), fine},
		{"one byte too many", text(n + 1), limit},
		{"one byte too many in two-byte characters", multi(n + 1), limit},
		{"far too long", text(20 * n), limit},
		{"a NUL", "a\x00b", invalid},
		{"a newline", "a\nb", invalid},
		{"not UTF-8", "a\xff", invalid},
	}
}

func also(values []fieldValue, more ...fieldValue) []fieldValue { return append(values, more...) }

var (
	namespaces = texts(128, fine)
	ids        = also(texts(512, invalid), fieldValue{"a reserved name", "__internal__", fine})
	states     = also(texts(256, invalid), fieldValue{"tau", "__internal__", reserved}, fieldValue{"initialisation", "__initialisation__", reserved})
	actions    = also(texts(256, invalid), fieldValue{"tau", "__internal__", fine}, fieldValue{"initialisation", "__initialisation__", reserved},
		fieldValue{"called i", "i", fine})
	specNames = also(texts(256, invalid), fieldValue{"a slash", "a/b", invalid}, fieldValue{"a backslash", `a\b`, invalid}, fieldValue{"a leading dot", ".a", invalid})
	times     = []fieldValue{
		{"now", &timestamppb.Timestamp{Seconds: 1_800_000_000}, fine},
		{"the start of 1970", &timestamppb.Timestamp{}, fine},
		{"too many nanoseconds", &timestamppb.Timestamp{Nanos: 1_000_000_000}, invalid},
		{"negative nanoseconds", &timestamppb.Timestamp{Seconds: 5, Nanos: -1}, invalid},
		{"the year 0", &timestamppb.Timestamp{Seconds: -62_200_000_000}, invalid},
		{"the year 1600", &timestamppb.Timestamp{Seconds: -11_670_000_000}, invalid},
		{"the first that fits", &timestamppb.Timestamp{Seconds: math.MinInt64/1_000_000_000 - 1, Nanos: 1_000_000_000 - 854_775_808}, fine},
		{"one before", &timestamppb.Timestamp{Seconds: math.MinInt64/1_000_000_000 - 1, Nanos: 1_000_000_000 - 854_775_809}, invalid},
		{"the last that fits", &timestamppb.Timestamp{Seconds: math.MaxInt64 / 1_000_000_000, Nanos: 854_775_807}, fine},
		{"one behind", &timestamppb.Timestamp{Seconds: math.MaxInt64 / 1_000_000_000, Nanos: 854_775_808}, invalid},
		{"the year 3000", &timestamppb.Timestamp{Seconds: 32_503_680_000}, invalid},
	}
	consistencies = []fieldValue{
		{"unspecified", spexv1.Consistency(0), fine}, {"linearizable", spexv1.Consistency(1), fine},
		{"stale", spexv1.Consistency(2), fine}, {"unknown", spexv1.Consistency(3), invalid}, {"negative", spexv1.Consistency(-1), invalid},
	}
	pageTokens = []fieldValue{{"empty", "", fine}, {"full length", text(4096), fine}, {"too long", text(4097), limit}}
	uuid7      = "01910b0e-9c3a-7def-8123-456789abcdef"
	// Ids that carry no time, or not in the form that everybody reads.
	untimed = []string{"order-1", "01910b0e-9c3a-4def-8123-456789abcdef", "01910b0e9c3a7def8123456789abcdef",
		"{01910b0e-9c3a-7def-8123-456789abcdef}", "01910b0e-9c3a-7def-0123-456789abcdef", "01910b0e-9c3a-7def-8123-456789abcdeg"}
)

var needsSpec = []fieldValue{{"without a specification", true, invalid}}

var stuckTimes = []fieldValue{{"none", int64(0), fine}, {"an hour", int64(time.Hour), fine}, {"negative", int64(-1), invalid}}

// wheres are not compiled here, so that any text will do.
func wheres(empty typesv1.Reason) []fieldValue {
	return []fieldValue{{"empty", "", empty}, {"full length", text(4096), fine}, {"too long", text(4097), limit}, {"not UTF-8", "a\xff", invalid}}
}

func counts(max uint32) []fieldValue {
	return []fieldValue{{"none", uint32(0), fine}, {"one", uint32(1), fine}, {"the limit", max, fine},
		{"one more", max + 1, limit}, {"the largest number", uint32(math.MaxUint32), limit}}
}

func requestIDs(untimedReason typesv1.Reason) []fieldValue {
	values := []fieldValue{{"empty", "", fine}, {"UUIDv7", uuid7, fine}, {"UUIDv7 in capitals", strings.ToUpper(uuid7), fine},
		{"full length", text(128), untimedReason}, {"too long", text(129), limit}, {"a newline", "a\nb", invalid}}
	for _, id := range untimed {
		values = append(values, fieldValue{id, id, untimedReason})
	}
	return values
}

func afters() []fieldValue {
	many := func(n int) (ids []string) {
		for i := range n {
			ids = append(ids, fmt.Sprint("r", i))
		}
		return ids
	}
	return []fieldValue{
		{"none", []string(nil), fine}, {"the limit", many(16), fine}, {"one more", many(17), limit},
		{"one twice", []string{"a", "a"}, fine}, {"full length", []string{text(128)}, fine}, {"too long", []string{text(129)}, limit},
		{"an empty one", []string{"a", ""}, invalid}, {"a newline", []string{"a\nb"}, invalid},
	}
}

func positions() (values []fieldValue) {
	for _, v := range texts(128, invalid) {
		values = append(values, fieldValue{"source " + v.name, &typesv1.Position{Source: v.value.(string), Major: math.MaxUint64}, v.want})
	}
	return values
}

// orEmpty are the values of a text that may be left out.
func orEmpty(values []fieldValue) []fieldValue {
	return also([]fieldValue{{"empty", "", fine}}, values[1:]...)
}

// fieldMaps are the values that cross every rule of a map with at most so many keys and bytes.
func fieldMaps(most, size int) []fieldValue {
	keys := func(n int) map[string]string {
		m := make(map[string]string)
		for i := range n {
			m[fmt.Sprint("k", i)] = ""
		}
		return m
	}
	return []fieldValue{
		{"none", map[string]string(nil), fine}, {"all keys", keys(most), fine}, {"one key more", keys(most + 1), limit},
		{"full size", map[string]string{"k": text(size - 1)}, fine}, {"one byte more", map[string]string{"k": text(size)}, limit},
		{"a long key", map[string]string{text(size + 1): ""}, limit}, {"an empty key", map[string]string{"": "v"}, invalid},
		{"a key with a newline", map[string]string{"a\nb": "v"}, invalid}, {"a value that is not UTF-8", map[string]string{"k": "\xff"}, invalid},
	}
}

// uuids makes ids as a server does.
func uuids() (string, error) {
	id, err := uuid.NewV7()
	return id.String(), err
}

// requestRules says for one kind of request how to check it, a valid one, and
// the values of its fields. A field that takes every value has none.
type requestRules struct {
	valid  proto.Message
	check  func(m proto.Message) error
	fields map[string][]fieldValue
}

func apiRules() map[string]requestRules {
	senders := []fieldValue{{"long", &typesv1.Sender{Release: text(1000)}, fine}, {"no text", &typesv1.Sender{Replica: "\xff"}, invalid}}
	traces := []fieldValue{{"long", text(1000), fine}, {"no text", "\xff", invalid}}
	return map[string]requestRules{
		"InitInstance": {
			&spexv1.InitInstanceRequest{Spec: "s", Id: "i"},
			func(m proto.Message) error { return CheckInit(m.(*spexv1.InitInstanceRequest), uuids) },
			map[string][]fieldValue{"namespace": namespaces, "spec": specNames, "spec_version": nil, "id": ids,
				"initial_state": also([]fieldValue{{"empty", "", fine}}, states[1:]...), "meta": fieldMaps(64, 8<<10),
				"request_id": requestIDs(fine), "event_time": times, "min_catalog_index": nil, "event_clock": nil, "doubt_millis": nil,
				"sender": senders, "trace_id": traces},
		},
		"Transition": {
			&spexv1.TransitionRequest{Id: "i", Action: "a", ToState: "s"},
			func(m proto.Message) error { return CheckTransition(m.(*spexv1.TransitionRequest), uuids) },
			map[string][]fieldValue{"namespace": namespaces, "id": ids, "action": orEmpty(actions),
				"from_state": orEmpty(states), "position": positions(), "reading": nil, "spec": orEmpty(specNames), "meta": fieldMaps(64, 8192), "spec_version": nil, "event_clock": nil, "min_catalog_index": nil,
				"sender": senders, "trace_id": traces, "transaction": {{"no text", &typesv1.Transaction{Changes: "\xff"}, invalid}},
				"adopt": needsSpec, "begins": needsSpec, "snapshot": needsSpec, "resync": needsSpec, "skip_unknown": {{"set", true, fine}}, "forget": {{"set", true, fine}},
				"to_state":   also([]fieldValue{{"empty", "", fine}}, states[1:]...),
				"request_id": requestIDs(fine), "expected_seq": nil, "event_time": times, "incarnation": nil, "after": afters(),
				"data": fieldMaps(16, 1<<10), "quiet_until": times, "doubt_millis": nil, "process": traces, "version": {{"without a time", uint64(1), fine}},
				"export_row": nil,
				"past":       {{"without a position", &typesv1.Past{More: true}, invalid}}, "once": {{"without a position", &typesv1.Once{Key: 1}, invalid}},
				"links": {{"without a position", []string{"a"}, invalid}}},
		},
		"Transition with expected_seq": {
			&spexv1.TransitionRequest{Id: "i", Action: "a", ToState: "s", ExpectedSeq: 2},
			func(m proto.Message) error { return CheckTransition(m.(*spexv1.TransitionRequest), uuids) },
			map[string][]fieldValue{"request_id": requestIDs(fine)},
		},
		"DeleteInstance": {
			&spexv1.DeleteInstanceRequest{Id: "i"},
			func(m proto.Message) error { return CheckDelete(m.(*spexv1.DeleteInstanceRequest), uuids) },
			map[string][]fieldValue{"namespace": namespaces, "id": ids, "request_id": requestIDs(invalid), "incarnation": nil},
		},
		"DeleteInstance with incarnation": {
			&spexv1.DeleteInstanceRequest{Id: "i", Incarnation: 5},
			func(m proto.Message) error { return CheckDelete(m.(*spexv1.DeleteInstanceRequest), uuids) },
			map[string][]fieldValue{"request_id": requestIDs(fine)},
		},
		"GetInstance": {
			&spexv1.GetInstanceRequest{Id: "i"},
			func(m proto.Message) error { return CheckGet(m.(*spexv1.GetInstanceRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "id": ids, "consistency": consistencies, "min_index": nil},
		},
		"GetHistory": {
			&spexv1.GetHistoryRequest{Id: "i"},
			func(m proto.Message) error { return CheckHistory(m.(*spexv1.GetHistoryRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "id": ids, "consistency": consistencies, "min_index": nil,
				"page_size": counts(1000), "page_token": pageTokens, "newest_first": nil},
		},
		"ListInstances": {
			&spexv1.ListInstancesRequest{},
			func(m proto.Message) error { return CheckList(m.(*spexv1.ListInstancesRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "spec": also([]fieldValue{{"empty", "", fine}}, specNames[1:]...),
				"state": also([]fieldValue{{"empty", "", fine}}, states[1:]...), "consistency": consistencies,
				"page_size": counts(1000), "page_token": pageTokens, "where": wheres(fine), "stuck_nanos": stuckTimes, "paged": nil,
				"id_prefix": {{"a prefix", "o-", fine}, {"too long", strings.Repeat("x", spec.MaxIdentifierBytes+1), typesv1.Reason_REASON_LIMIT_EXCEEDED}},
				"order": {{"by id", spexv1.InstanceOrder(0), fine}, {"updated", spexv1.InstanceOrder(1), fine}, {"created", spexv1.InstanceOrder(2), fine},
					{"unknown", spexv1.InstanceOrder(3), invalid}, {"negative", spexv1.InstanceOrder(-1), invalid}}},
		},
		"CountInstances": {
			&spexv1.CountInstancesRequest{},
			func(m proto.Message) error { return CheckCount(m.(*spexv1.CountInstancesRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "spec": also([]fieldValue{{"empty", "", fine}}, specNames[1:]...),
				"consistency": consistencies, "limit": counts(MaxStateCounts)},
		},
		"DeleteMatching": {
			&spexv1.DeleteMatchingRequest{Where: "true"},
			func(m proto.Message) error { return CheckDeleteMatching(m.(*spexv1.DeleteMatchingRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "spec": also([]fieldValue{{"empty", "", fine}}, specNames[1:]...),
				"state": also([]fieldValue{{"empty", "", fine}}, states[1:]...), "where": wheres(invalid), "stuck_nanos": stuckTimes,
				"dry_run": nil, "page_token": pageTokens},
		},
		"ListDeviations": {
			&spexv1.ListDeviationsRequest{},
			func(m proto.Message) error { return CheckDeviations(m.(*spexv1.ListDeviationsRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "spec": also([]fieldValue{{"empty", "", fine}}, specNames[1:]...),
				"consistency": consistencies, "limit": counts(10_000), "unreviewed": nil, "transition": nil, "rule": nil,
				"spec_version": {{"none", uint64(0), fine}, {"without a specification", uint64(2), invalid}},
				"occurrences":  {{"none", uint32(0), fine}, {"without a specification", uint32(2), invalid}},
				"order":        {{"by count", spexv1.DeviationOrder(0), fine}, {"newest", spexv1.DeviationOrder(1), fine}, {"worst", spexv1.DeviationOrder(2), fine}, {"unknown", spexv1.DeviationOrder(6), invalid}},
				"search":       {{"full length", multi(256), fine}, {"long", multi(257), limit}},
				"owner":        {{"anybody", "", fine}, {"long", text(MaxOwnerBytes + 1), limit}},
				"unassigned":   {{"without an owner", true, fine}},
				"only_list":    nil, "with_due": nil, "with_ended": nil, "periods": nil, "ids": deviationIDs, "since": moments, "until": moments,
				"settling": {
					{"some", &spexv1.Settling{AwaitThrough: &timestamppb.Timestamp{Seconds: 2e9}}, fine},
					{"no time", &spexv1.Settling{AwaitThrough: &timestamppb.Timestamp{Nanos: -1}}, invalid},
				},
				"states": {{"known", []string{"back", "open"}, fine}, {"unknown", []string{"open", "closed"}, invalid}},
				"kinds":  {{"known", []string{"timeout"}, fine}, {"unknown", []string{"rule"}, invalid}}},
		},
		"SetWatermark": {
			&spexv1.SetWatermarkRequest{Source: "s"},
			func(m proto.Message) error { return CheckWatermark(m.(*spexv1.SetWatermarkRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "read_until": moments, "skipped": nil, "gaps": nil, "run": nil, "all_specs": nil, "progress": nil,
				"dry_run": nil,
				"delivered": {
					{"none", &spexv1.DeliveredSpecs{}, fine},
					{"many", &spexv1.DeliveredSpecs{Specs: slices.Repeat([]string{"a"}, maxSourceSpecs+1)}, limit},
				},
				"waits_for":  {{"none", "", fine}, {"long", text(MaxSourceReasonBytes + 1), limit}},
				"gap_reason": {{"none", "", fine}, {"long", text(MaxSourceReasonBytes + 1), limit}},
				"records": {
					{"a malformed instance", &spexv1.SourceRecords{Counts: []*spexv1.RecordCount{{Instance: text(5000)}}}, fine},
					{"many inputs", &spexv1.SourceRecords{ReadAgain: make([]uint64, maxRecordCounts+1)}, limit},
					{"a long detail", &spexv1.SourceRecords{Counts: []*spexv1.RecordCount{{Detail: text(MaxSourceReasonBytes + 1)}}}, limit},
				},
				"unread": {{"none", "", fine}, {"long", text(MaxSourceReasonBytes + 1), limit}},
				"source": {{"empty", "", invalid}, {"long", text(spec.MaxSourceBytes + 1), limit}},
				"specs":  {{"two", []string{"a", "b"}, fine}, {"empty", []string{""}, invalid}, {"many", slices.Repeat([]string{"a"}, maxSourceSpecs+1), limit}}},
		},
		"MarkLostCommits": {
			&spexv1.MarkLostCommitsRequest{Loss: &typesv1.CommitLoss{Source: "s"}},
			func(m proto.Message) error { return CheckMarkLostCommits(m.(*spexv1.MarkLostCommitsRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "page_token": {{"an id", "a", fine}, {"long", text(5000), limit}},
				"loss": {
					{"no source", &typesv1.CommitLoss{}, invalid},
					{"any action", &typesv1.CommitLoss{Source: "s", Unread: &typesv1.UnreadRows{Actions: []string{"", spec.Initialisation, "pay"}}}, fine},
					{"a long action", &typesv1.CommitLoss{Source: "s", Unread: &typesv1.UnreadRows{Actions: []string{text(5000)}}}, limit},
					{"many actions", &typesv1.CommitLoss{Source: "s", Unread: &typesv1.UnreadRows{Actions: make([]string, MaxUnreadActions+1)}}, limit},
				},
				"kept": {
					{"a row", []*spexv1.KeptRow{{Id: "a", RequestId: "r"}}, fine},
					{"no id", []*spexv1.KeptRow{{RequestId: "r"}}, invalid},
					{"no request id", []*spexv1.KeptRow{{Id: "a"}}, invalid},
					{"many", slices.Repeat([]*spexv1.KeptRow{{Id: "a", RequestId: "r"}}, spec.MaxBatch+1), limit},
				}},
		},
		"SetMemo": {
			&spexv1.SetMemoRequest{Source: "s", Specs: []string{"a"}, Memo: &spexv1.Memo{Key: "k"}},
			func(m proto.Message) error { return CheckSetMemo(m.(*spexv1.SetMemoRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "source": {{"empty", "", invalid}}, "specs": {{"empty", []string{""}, invalid}},
				"memo": {{"no key", &spexv1.Memo{}, invalid}, {"large", &spexv1.Memo{Key: "k", Content: make([]byte, MaxMemoBytes+1)}, limit}}},
		},
		"ListMemos": {
			&spexv1.ListMemosRequest{Source: "s"},
			func(m proto.Message) error { return CheckListMemos(m.(*spexv1.ListMemosRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "source": {{"empty", "", invalid}}},
		},
		"MarkDeviations": {
			&spexv1.MarkDeviationsRequest{Ids: []string{"0123456789"}, State: "known", Owner: "o", Note: "n"},
			func(m proto.Message) error { return CheckMark(m.(*spexv1.MarkDeviationsRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "ids": deviationIDs, "until": moments, "keep_owners": nil,
				"release": {{"of a known deviation", "2.4.0", invalid}, {"long", text(129), limit}}, "assign": {{"with a state", true, invalid}},
				"state": {{"fixed", "fixed", fine}, {"back", "back", invalid}, {"empty", "", invalid}},
				"owner": {{"empty", "", invalid}, {"long", text(MaxOwnerBytes + 1), limit}}, "note": {{"empty", "", invalid}, {"long", text(MaxReasonBytes + 1), limit}}},
		},
		"ListDeviations of a specification": {
			&spexv1.ListDeviationsRequest{Spec: "s"},
			func(m proto.Message) error { return CheckDeviations(m.(*spexv1.ListDeviationsRequest)) },
			map[string][]fieldValue{"spec_version": {{"some", uint64(2), fine}}, "occurrences": counts(1000)},
		},
		"GetGraph": {
			&spexv1.GetGraphRequest{Spec: "s"},
			func(m proto.Message) error { return CheckGraph(m.(*spexv1.GetGraphRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "spec": specNames, "spec_version": nil, "around": nil, "instance": nil,
				"view": {{"all", spexv1.GraphView(0), fine}, {"main", spexv1.GraphView(1), fine}, {"unknown", spexv1.GraphView(3), invalid}}},
		},
		"ListSpecifications": {
			&spexv1.ListSpecificationsRequest{},
			func(m proto.Message) error { return CheckSpecifications(m.(*spexv1.ListSpecificationsRequest)) },
			map[string][]fieldValue{"namespace": namespaces, "page_size": counts(1000), "page_token": pageTokens, "contains": nil,
				"without_deviations": nil,

				"order": {{"by name", spexv1.SpecificationOrder(0), fine}, {"applied", spexv1.SpecificationOrder(2), fine}, {"unknown", spexv1.SpecificationOrder(3), invalid}}},
		},
		"transition of a model": {
			&typesv1.Transition{From: "s", Action: "a", To: "t"},
			func(m proto.Message) error { return CheckModelTransition(3, m.(*typesv1.Transition)) },
			map[string][]fieldValue{"from": states, "to": states,
				// From is set, which an initialisation must not have.
				"action": also(append([]fieldValue(nil), actions[:len(actions)-2]...), fieldValue{"initialisation", "__initialisation__", invalid})},
		},
		"initialisation of a model": {
			&typesv1.Transition{Action: "__initialisation__", To: "t"},
			func(m proto.Message) error { return CheckModelTransition(3, m.(*typesv1.Transition)) },
			map[string][]fieldValue{"from": {{"empty", "", fine}, {"a state", "s", invalid}}, "to": states},
		},
	}
}

func setField(m proto.Message, name string, value any) {
	r := m.ProtoReflect()
	field := r.Descriptor().Fields().ByName(protoreflect.Name(name))
	switch v := value.(type) {
	case map[string]string:
		entries := r.Mutable(field).Map()
		for k, e := range v {
			entries.Set(protoreflect.ValueOfString(k).MapKey(), protoreflect.ValueOfString(e))
		}
	case []string:
		for _, e := range v {
			r.Mutable(field).List().Append(protoreflect.ValueOfString(e))
		}
	case []*spexv1.KeptRow:
		for _, e := range v {
			r.Mutable(field).List().Append(protoreflect.ValueOfMessage(e.ProtoReflect()))
		}
	case proto.Message:
		r.Set(field, protoreflect.ValueOfMessage(proto.Clone(v).ProtoReflect()))
	case protoreflect.Enum:
		r.Set(field, protoreflect.ValueOfEnum(v.Number()))
	default:
		r.Set(field, protoreflect.ValueOf(v))
	}
}

// TestEveryLimitOfEveryField crosses all limits, one field at a time, and
// checks that a refusal has its reason and names the field.
func TestEveryLimitOfEveryField(t *testing.T) {
	for kind, rules := range apiRules() {
		for field, values := range rules.fields {
			for _, v := range values {
				t.Run(kind+"/"+field+"/"+v.name, func(t *testing.T) {
					m := proto.Clone(rules.valid)
					setField(m, field, v.value)
					err := rules.check(m)
					if got := refusal.ReasonOf(err); got != v.want || err != nil && v.want == fine {
						t.Fatalf("got %v (%v), want %v", got, err, v.want)
					}
					if err == nil {
						return
					}
					if !strings.Contains(err.Error(), field) {
						t.Errorf("the message does not name the field: %v", err)
					}
					if !strings.Contains(err.Error(), ";") {
						t.Errorf("the message does not say how to mend it: %v", err)
					}
					if len(err.Error()) > 1000 {
						t.Errorf("the message repeats the whole value: %d bytes", len(err.Error()))
					}
				})
			}
		}
		if err := rules.check(proto.Clone(rules.valid)); err != nil {
			t.Errorf("%s: the valid request is refused: %v", kind, err)
		}
	}
}

// TestNoFieldWithoutRule finds fields that were added to a request and not to the table.
func TestNoFieldWithoutRule(t *testing.T) {
	for kind, rules := range apiRules() {
		if strings.Contains(kind, " ") {
			continue // a variant of another kind
		}
		fields := rules.valid.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if _, ok := rules.fields[string(fields.Get(i).Name())]; !ok {
				t.Errorf("%s: the field %s has no rule", kind, fields.Get(i).Name())
			}
		}
	}
}

func TestNamedRequests(t *testing.T) {
	for _, field := range []string{"name", "spec"} {
		for _, v := range specNames {
			namespace := ""
			if got := refusal.ReasonOf(CheckNamed(&namespace, field, v.value.(string))); got != v.want {
				t.Errorf("%s %s: %v, want %v", field, v.name, got, v.want)
			}
		}
	}
	for _, v := range namespaces {
		namespace := v.value.(string)
		if got := refusal.ReasonOf(CheckNamespace(&namespace)); got != v.want {
			t.Errorf("namespace %s: %v, want %v", v.name, got, v.want)
		}
		if v.name == "empty" && namespace != "default" {
			t.Errorf("an empty namespace became %q", namespace)
		}
	}
}

func TestEventTimeZeroIsNoTime(t *testing.T) {
	r := &spexv1.TransitionRequest{Id: "i", Action: "a", ToState: "s", EventTime: &timestamppb.Timestamp{}}
	if err := CheckTransition(r, uuids); err != nil || r.EventTime != nil {
		t.Errorf("got %v, %v", r.EventTime, err)
	}
}

// TestUnknownFieldsCountTowardTheCommand: a newer client may send more than this release knows.
func TestUnknownFieldsCountTowardTheCommand(t *testing.T) {
	r := &spexv1.InitInstanceRequest{Spec: "s", Id: "i"}
	r.ProtoReflect().SetUnknown(append([]byte{0xfa, 0x7f, 0x80, 0x80, 0x04}, make([]byte, 64<<10)...))
	if got := refusal.ReasonOf(CheckInit(r, uuids)); got != limit {
		t.Errorf("got %v", got)
	}
}

func TestAfter(t *testing.T) {
	r := &spexv1.TransitionRequest{Id: "i", Action: "a", RequestId: "own", After: []string{"b", "a", "b"}}
	if err := CheckTransition(r, uuids); err != nil || !slices.Equal(r.After, []string{"a", "b"}) {
		t.Errorf("got %q, %v", r.After, err)
	}
	for what, r := range map[string]*spexv1.TransitionRequest{
		"the request id of the step itself": {Id: "i", Action: "a", RequestId: "own", After: []string{"b", "own"}},
		"together with expected_seq":        {Id: "i", Action: "a", ToState: "s", ExpectedSeq: 2, After: []string{"b"}},
	} {
		if err := CheckTransition(r, uuids); refusal.ReasonOf(err) != invalid || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestAssignedRequestIDs(t *testing.T) {
	seen := make(map[string]bool)
	for range 100 {
		r := &spexv1.DeleteInstanceRequest{Id: "i"}
		if err := CheckDelete(r, uuids); err != nil {
			t.Fatal(err)
		}
		if id, err := uuid.Parse(r.RequestId); err != nil || id.Version() != 7 || seen[r.RequestId] {
			t.Fatalf("assigned %q: %v", r.RequestId, err)
		}
		seen[r.RequestId] = true
	}
}

func TestUntimedRequestIDSaysWhatWouldHelp(t *testing.T) {
	err := CheckDelete(&spexv1.DeleteInstanceRequest{Id: "i", RequestId: "order-1"}, uuids)
	if err == nil || !strings.Contains(err.Error(), "UUIDv7") || !strings.Contains(err.Error(), "incarnation") || !strings.Contains(err.Error(), "late retry") {
		t.Errorf("delete: %v", err)
	}
}

// TestAnOrderByTimeHasOnePage, unless the request asks for more.
func TestAnOrderByTimeHasOnePage(t *testing.T) {
	r := &spexv1.ListInstancesRequest{Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, PageToken: "x"}
	if err := CheckList(r); refusal.ReasonOf(err) != typesv1.Reason_REASON_INVALID_ARGUMENT || !strings.Contains(err.Error(), "page_token") {
		t.Errorf("got %v", err)
	}
	if r.Paged = true; CheckList(r) != nil {
		t.Errorf("with paged: %v", CheckList(r))
	}
}
