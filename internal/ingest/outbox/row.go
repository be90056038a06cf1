package outbox

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"
	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/requestjson"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A page has usualStep characters of each step. A longer step is read alone, and one with more than maxStep bytes is kept aside.
const usualStep, maxStep = 2048, 1 << 20

// A row is one row of the table, with its step.
type row struct {
	n       int64
	id      string
	created time.Time
	// beginning is what the page has of the JSON.
	beginning string
	// order places the step among those of the table. It is zero if the step has a time or a version of its own.
	order time.Time
	// malformed says why the row is no step. Step then has what a mark needs, or is nil if the row is for another namespace.
	malformed error
	source.Ready
	// round is nil in a dry run. stays is set if the row was not sent, or has to be sent again.
	round *round
	stays bool
}

// begins reports whether the step of a row needs no earlier one.
func (w *row) begins() bool { return w.Step.Begins || w.Step.Snapshot || w.Step.Resync }

// decode gives a row its step.
func (w *row) decode(text, namespace string) {
	w.malformed = w.parse(text, namespace)
	if w.malformed == nil {
		return
	}
	w.Ready = source.Ready{Step: salvage(text), Refusal: w.malformed.Error()}
	foreign := cmp.Or(w.Step.Namespace, namespace) != namespace
	if spec.CheckIdentifier("id", w.Step.Id) != nil {
		w.Step.Id = ""
	}
	switch {
	case foreign:
		w.Step = nil
	case w.created.IsZero():
		w.Step.EventTime = cmp.Or(w.Step.EventTime, requestjson.UnknownTime())
	default:
		w.complete()
	}
}

func (w *row) parse(text, namespace string) error {
	if len(text) > maxStep {
		return fmt.Errorf("the step has more than %d bytes: leave out what no rule reads", maxStep)
	}
	if w.created.IsZero() {
		return errors.New("created_at is no possible time: leave that column to its default")
	}
	step := &spexv1.TransitionRequest{}
	var data, meta []string
	if requestjson.Unmarshal([]byte(text), step) != nil {
		text, data = withoutUnusable(text, "data")
		text, meta = withoutUnusable(text, "meta")
		if err := requestjson.Unmarshal([]byte(text), step); err != nil {
			return fmt.Errorf("the step is not valid JSON for a TransitionRequest: %s", requestjson.Explain(err, step))
		}
	}
	step.Namespace = cmp.Or(step.Namespace, namespace)
	switch {
	case step.Namespace != namespace:
		return fmt.Errorf("the step is for the namespace %.64q, and the relay for %q: give each namespace a table of its own", step.Namespace, namespace)
	case step.Position != nil || step.Reading != nil:
		return errors.New("the step has position or reading: leave them out, since the outbox keeps the order")
	}
	step.Meta, meta = protocol.FitMeta(step.Meta, meta...)
	w.Step, w.Dropped = step, append(protocol.FitFields(step, data...), meta...)
	w.complete()
	return api.CheckTransition(step, nil)
}

// complete adds to the step what the table supplies.
func (w *row) complete() {
	if w.Step.EventTime == nil && w.Step.Version == nil {
		w.order = w.created
	}
	if w.Step.EventTime == nil {
		w.Step.EventTime = timestamppb.New(w.created)
	}
	if w.Step.RequestId == "" {
		w.Step.RequestId = requestID(w.created, w.id)
	}
}

// requestID returns a UUIDv7, which must stay the same between releases. By its time, Spex refuses a row from an old backup of the
// database when it has forgotten the id. With any other id, the step would count again.
func requestID(created time.Time, id string) string {
	const version, variant = 0x7000, 1 << 63
	micros := uint64(created.UnixMicro())
	var u uuid.UUID
	binary.BigEndian.PutUint64(u[:8], micros/1000<<16|version|micros%1000)
	binary.BigEndian.PutUint64(u[8:], variant|xxhash.Sum64String(id)>>2)
	return u.String()
}

// withoutUnusable removes the values that no step can have from data or meta, such as objects, and returns their names.
func withoutUnusable(text, key string) (rest string, names []string) {
	object := gjson.Get(text, key)
	var values map[string]json.RawMessage
	if !object.IsObject() || json.Unmarshal([]byte(object.Raw), &values) != nil {
		return text, nil
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		alone := fmt.Appendf(nil, `{"data":{"field":%s}}`, values[name])
		if requestjson.Unmarshal(alone, &spexv1.TransitionRequest{}) != nil {
			delete(values, name)
			names = append(names, name)
		}
	}
	usable, err := json.Marshal(values)
	if err != nil || len(names) == 0 {
		return text, nil
	}
	return text[:object.Index] + string(usable) + text[object.Index+len(object.Raw):], names
}

// looseID finds the instance in JSON that was encoded twice, or in a map as Python or Ruby prints it.
var looseID = regexp.MustCompile(`["']id\\?["']\s*(?::|=>)\s*\\?["']([^"'\\]+)\\?["']`)

// salvage returns what can be read of a malformed step. Without an action, its mark stands for any step.
func salvage(text string) *spexv1.TransitionRequest {
	found := requestjson.Salvage(gjson.Parse(text))
	step := &spexv1.TransitionRequest{Namespace: found.Namespace, Id: found.Id, Begins: found.Begins, EventTime: found.EventTime}
	if loose := looseID.FindStringSubmatch(text); step.Id == "" && loose != nil {
		step.Id = strings.Clone(loose[1])
	}
	if spec.CheckAction("action", found.Action) == nil {
		step.Action = found.Action
	}
	if spec.CheckRequestID("request_id", found.RequestId) == nil {
		step.RequestId = found.RequestId
	}
	return step
}
