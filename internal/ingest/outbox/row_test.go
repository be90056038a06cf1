package outbox

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/protocol"
)

var noon = time.Date(2026, 3, 14, 12, 0, 0, 5_007_000, time.UTC)

func rowOf(n int64, created time.Time, text string) row {
	w := row{n: n, id: "an id", created: created}
	w.decode(text, "default")
	return w
}

// rowCases has what becomes of a text: its step, or its mark and a part of its reason.
var rowCases = []struct{ text, step, reason string }{
	{`{"id": 17, "action": "pay", "data": {"amount": 0.10, "none": null}}`, "17 pay map[amount:0.10] map[]", ""},
	{`{"id": "a", "action": "pay", "data": {"amount": 0.10, "lines": [1], "half": "\ud83d"}}`, "a pay map[__dropped__:half,lines amount:0.10] map[]", ""},
	{`{"id": "a", "action": "pay", "data": {"note": "` + strings.Repeat("x", 3000) + `"}}`, "a pay map[__dropped__:note] map[]", ""},
	{`{"id": "a", "spec": "order", "begins": true, "meta": {"user": {}}}`, "a  map[] map[__dropped__:user]", ""},
	{`{"id": "a", "action": "pay", "state": "paid"}`, "a pay map[] map[]", `did you mean "to_state"`},
	{`{"id": "a", "action": "pay", "da`, "a pay map[] map[]", "not valid JSON"},
	{`{"id": "a", "action": "pay", "position": {"source": "s"}}`, "a pay map[] map[]", "position"},
	{`{"id": "a"}`, "a  map[] map[]", "action"},
	{`{'id': 'a', 'action': 'pay'}`, "a  map[] map[]", "not valid JSON"},
	{`"{\"id\":\"a\",\"action\":\"pay\"}"`, "a  map[] map[]", "not valid JSON"},
	{`{"id": "a", "action": "pay", "namespace": "other"}`, "", `namespace "other"`},
	{`[object Object]`, "  map[] map[]", "not valid JSON"},
	{``, "  map[] map[]", "not valid JSON"},
}

func TestWhatARowBecomes(t *testing.T) {
	for _, tt := range rowCases {
		w, step := rowOf(1, noon, tt.text), ""
		if s := w.Step; s != nil {
			step = fmt.Sprintf("%s %s %v %v", s.Id, s.Action, s.Data, s.Meta)
		}
		if step != tt.step || !strings.Contains(w.Refusal, tt.reason) || (w.Refusal == "") != (tt.reason == "") {
			t.Errorf("%.80s: step %q, reason %q", tt.text, step, w.Refusal)
		}
	}
}

func TestTheTimeOfAMalformedRow(t *testing.T) {
	const unknown, created = "unknown", "12:00"
	for text, want := range map[string]string{
		`{"id": "a", "action": "pay", "event_time": "yesterday"}`:                         unknown,
		`{"id": "a", "action": "pay", "eventTime": 1700000000}`:                           unknown,
		`{"id": "a", "action": "pay", "event_time": ""}`:                                  unknown,
		`{"id": "a", "action": "pay", "EventTime": "2026-03-14T09:00:00Z"}`:               unknown,
		`{'id': 'a', 'action': 'pay', 'event_time': '2026-03-14T09:00:00Z'}`:              unknown,
		`{"id": "a", "action": "pay", "da`:                                                unknown,
		`{"id": "a", "action": "pay", "state": "x", "eventTime": "2026-03-14T09:00:00Z"}`: "09:00",
		`{"id": "a", "action": "pay", "state": "x", "event_time": null}`:                  created,
		`{"id": "a", "action": "pay", "state": "x", "data": {"event_time": "x"}}`:         created,
		`{'id': 'a', 'action': 'pay'}`:                                                    created,
		`"{\"id\":\"a\",\"action\":\"pay\"}"`:                                             created,
	} {
		mark := accounts.MarkOfDropped("default", protocol.NameLostStep(rowOf(1, noon, text).Step), nil)
		got := time.Unix(0, mark.Step.EventTime).UTC().Format("15:04")
		if mark.TimeUnknown {
			got = unknown
		}
		if got != want {
			t.Errorf("%s: the time is %s, want %s", text, got, want)
		}
	}
	if w := rowOf(1, time.Time{}, `{"id": "a", "action": "pay"}`); !accounts.MarkOfDropped("default", protocol.NameLostStep(w.Step), nil).TimeUnknown {
		t.Error("a row with an impossible created_at has a time")
	}
}

func TestARowHasTheSameIDInEachRelease(t *testing.T) {
	id := rowOf(1, noon, `{"id": "a", "action": "pay"}`).Step.RequestId
	parsed := uuid.MustParse(id)
	if at := time.Unix(parsed.Time().UnixTime()); parsed.Version() != 7 || parsed.Variant() != uuid.RFC4122 || at.Sub(noon).Abs() > time.Millisecond {
		t.Errorf("%s is no UUIDv7 of %v", id, noon)
	}
	if id != "019cec37-b605-7007-811d-63bf2c3d01cc" {
		t.Errorf("the id is %s: a row that an earlier relay has sent would count again", id)
	}
	if mark := rowOf(1, noon, `{"id": "a", "action": "pay",`).Step.RequestId; mark != id {
		t.Errorf("the mark has the id %s, so the repaired row would not end it", mark)
	}
}

// A row is a valid step, or has a reason that any database can store. Its mark can be sent.
func FuzzRow(f *testing.F) {
	for _, tt := range rowCases {
		f.Add(tt.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		w := rowOf(1, noon, text)
		if _, err := proto.Marshal(w.Step); err != nil {
			t.Error(err)
		}
		if w.Refusal == "" {
			if err := api.CheckTransition(w.Step, nil); err != nil {
				t.Error(err)
			}
		}
		if reason := storable(w.Refusal); strings.ContainsFunc(reason, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Errorf("the reason is %q", reason)
		}
	})
}
