package ingest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/seed"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// heard is what Spex has of the counts of a run. The mutex of its rig guards it.
type heard struct {
	counts   map[lineKey]uint64
	again    []uint64
	requests int
	released bool
	// away decides whether a request fails.
	away func() bool
}

func (r *rig) listen() *heard {
	h := &heard{counts: map[lineKey]uint64{}, away: func() bool { return false }}
	r.SetWatermark = func(_ context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		h.requests++
		if len(req.Specs) == 0 {
			h.released = true
			return nil, nil
		}
		if h.released || req.Records == nil || strings.Contains(req.String(), "secret") {
			r.Errorf("released: %v, and then %v", h.released, req)
		}
		if h.away() {
			return nil, &client.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE}
		}
		for _, c := range req.Records.GetCounts() {
			h.counts[lineKey{c.Spec, c.Reason, c.Input}] = c.Count
		}
		h.again = append(h.again, req.Records.GetReadAgain()...)
		return &spexv1.SetWatermarkResponse{}, nil
	}
	return h
}

func (h *heard) byReason() map[string]int {
	sums := map[string]int{}
	for k, n := range h.counts {
		sums[k.reason] += int(n)
	}
	return sums
}

// A specimen is a kind of record, with # for its number, and what must become of it.
type specimen struct {
	source.Record
	steps  int
	reason string
}

func rowChange(table, op, before, after string) source.Record {
	r := source.Record{Table: table, Key: []string{"id"}}
	r.JSON = fmt.Sprintf(`{"op":%q,"before":%s,"after":%s,"source":{"table":%q}}`, op, before, after, table)
	if op == "d" {
		r.Kind = source.Delete
	}
	return r
}

func fee(status string, amount int) string {
	return fmt.Sprintf(`{"id":#,"job":"other#","status":%q,"amount":%d}`, status, amount)
}

const (
	ofLines = `name: m
source: {jsonl: {file: f}}
steps:
  - {spec: job, when: 'e.type in ["one", "two"]', ignore: [noise], id: e.id, state: e.s, time: 'e.?at.orValue("2000-01-01T00:00:00Z")'}
  - {spec: task, when: e.type == "two", id: '"t" + string(e.id)', state: e.s}`
	ofTables = `name: m
source: {postgres: {tables: [jobs, fees, notes]}}
steps:
  - {spec: job, table: jobs, id: e.after.id, state: e.after.s}
  - {spec: job, table: fees, once: e.after.status == "due", ignore: [draft], id: e.after.job, action: '"charge"', data: {amount: e.after.amount}}
  - {spec: job, table: notes, id: e.after.job, action: '"note"', on_delete: {action: strike}}`
)

var specimens = map[string][]specimen{
	ofLines: {
		{source.Record{JSON: `{"type":"one","id":1,"s":"a"}`}, 1, ""},
		{source.Record{JSON: `{"type":"two","id":#,"s":"a"}`}, 2, ""},
		{source.Record{JSON: `{"type":"noise"}`}, 0, "unmatched"},
		{source.Record{JSON: `{}`}, 0, "unmatched"},
		{source.Record{JSON: `{"type":"secret@example.org"}`}, 0, "unknown_value"},
		{source.Record{JSON: `{"type":"two","id":#}`}, 0, "bad_record"},
		{source.Record{JSON: `{"type":"one","id":#,"s":"a","at":"secret"}`}, 0, "bad_record"},
		{source.Record{Err: errors.New("secret is no JSON")}, 0, "bad_record"},
		{source.Record{JSON: `{"type":"one","id":1,"s":"refused"}`}, 0, "refused_record"},
		{source.Record{JSON: `{}`, Incomplete: "a column is gone"}, 0, "incomplete"},
	},
	ofTables: {
		{rowChange("jobs", "c", "null", `{"id":#,"s":"a"}`), 1, ""},
		{rowChange("jobs", "c", "null", `{"id":#}`), 0, "bad_record"},
		{rowChange("jobs", "c", "null", `{"id":#,"s":"refused"}`), 0, "refused_record"},
		{rowChange("jobs", "d", `{"id":#}`, "null"), 1, ""},
		{rowChange("fees", "c", "null", fee("due", 1)), 1, ""},
		{rowChange("fees", "c", "null", `{"id":#,"job":NEXT,"status":"due","amount":1}`), 1, ""}, // it may come before its job
		{rowChange("fees", "c", "null", fee("draft", 1)), 0, "unmatched"},
		{rowChange("fees", "c", "null", fee("owed", 1)), 0, "unknown_value"},
		{rowChange("fees", "u", fee("draft", 1), fee("due", 2)), 1, ""},
		{rowChange("fees", "u", fee("due", 1), fee("due", 1)), 0, "unmatched"},
		{rowChange("fees", "u", fee("due", 1), fee("due", 2)), 0, "edited"},
		{rowChange("fees", "d", fee("due", 1), "null"), 1, "edited"}, // the request frees the key of the row
		{rowChange("fees", "d", fee("draft", 1), "null"), 1, ""},
		{rowChange("notes", "d", `{"id":#,"job":#}`, "null"), 1, ""},
	},
}

type noRows struct{ source.Database }

func (d noRows) CountedBy(table string) []string { return d.Key(table) }

func (noRows) Key(string) []string { return []string{"id"} }

// A script is a source of random specimens that keeps its own count.
type script struct {
	*rig
	*rand.Rand
	heard          *heard
	kinds          []specimen
	records, steps int
	reasons        map[string]int
	// lastMark is how many records are confirmed.
	lastMark int
}

func (s *script) Read(ctx context.Context, sink source.Sink) error {
	if err := s.connect(ctx, sink); err != nil {
		return err
	}
	for offset := range uint64(20 + s.IntN(40)) {
		tx := s.transaction(offset)
		for range 1 + s.IntN(5)/4 { // some come twice
			if err := s.deliver(ctx, sink, tx); err != nil {
				return err
			}
		}
		s.markAfter(sink)
		time.Sleep(time.Duration(s.IntN(300)) * time.Millisecond)
	}
	switch s.IntN(3) {
	case 0:
		s.stop()
		return errors.Join(sink.Put(ctx, s.kinds[0].Record), ctx.Err()) // it is not taken, or has no commit
	case 1:
		return errSourceBroke
	}
	return nil
}

var errSourceBroke = errors.New("the source has broken")

func (s *script) connect(ctx context.Context, sink source.Sink) error {
	if j, joins := sink.(source.Joiner); joins {
		return j.Load(ctx, noRows{}, nil)
	}
	return nil
}

func (s *script) transaction(offset uint64) (tx []specimen) {
	for i := range uint64(1 + s.IntN(6)) {
		one, n := s.kinds[s.IntN(len(s.kinds))], 10*offset+i
		one.JSON = strings.NewReplacer("#", fmt.Sprint(n), "NEXT", fmt.Sprint(n+1)).Replace(one.JSON)
		one.Position, one.Place = source.Position{Stream: "s", Offset: offset, Index: i + 1}, source.Place{Prefix: fmt.Sprint("f", offset/10, ":")}
		tx = append(tx, one)
	}
	slices.SortStableFunc(tx, func(a, b specimen) int { return int(a.Kind) - int(b.Kind) }) // deletions come last
	return tx
}

func (s *script) deliver(ctx context.Context, sink source.Sink, tx []specimen) (err error) {
	j, joins := sink.(source.Joiner)
	if joins && s.IntN(30) == 0 { // the connection breaks within the transaction
		err = errors.Join(sink.Put(ctx, tx[0].Record), s.connect(ctx, sink))
	}
	for _, one := range tx {
		err = errors.Join(err, sink.Put(ctx, one.Record))
		s.records++
		s.steps += one.steps
		if one.reason != "" {
			s.reasons[one.reason]++
		}
	}
	if joins {
		err = errors.Join(err, j.Commit(ctx, source.Position{Stream: "rows", Offset: tx[0].Position.Offset}))
	}
	return err
}

// markAfter checks that a kill right after a confirmation would lose no count.
func (s *script) markAfter(sink source.Sink) {
	due, records := maps.Clone(s.reasons), s.records
	delete(due, "unmatched")
	sink.Mark(func() {
		s.with(func() {
			for reason, n := range due {
				if got := s.heard.byReason()[reason]; got < n || records < s.lastMark {
					s.Errorf("record %d is confirmed after %d, when Spex has %d of %d %s", records, s.lastMark, got, n, reason)
				}
			}
			s.lastMark = records
		})
	})
}

func TestTheBooksBalance(t *testing.T) {
	for seed := range seed.Range(24) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkBooks(t, []string{ofLines, ofTables}[seed%2], seed) })
		})
	}
}

func checkBooks(t *testing.T, text string, seed uint64) {
	r := rigOf(t, text)
	s := &script{rig: r, Rand: rand.New(rand.NewPCG(seed, 7)), heard: r.listen(), kinds: specimens[text], reasons: map[string]int{}}
	began, outage := time.Now(), time.Duration(s.IntN(4000))*time.Millisecond
	s.heard.away = func() bool { return (time.Since(began) - outage).Abs() < time.Second }
	r.fails = func(step *spexv1.TransitionRequest) typesv1.Reason {
		if seed%3 == 0 && s.heard.away() {
			return typesv1.Reason_REASON_NO_LEADER
		}
		return map[string]typesv1.Reason{"refused": typesv1.Reason_REASON_LIMIT_EXCEEDED}[step.ToState]
	}
	ctx, stop := context.WithCancel(t.Context())
	r.source, r.stop = s, stop
	if err := r.Pipeline.Run(ctx); err != nil && !errors.Is(err, errSourceBroke) {
		t.Fatal(err)
	}
	stored := -r.marks
	for _, offsets := range r.stored {
		stored += len(offsets)
	}
	if got := s.heard.byReason(); !maps.Equal(got, s.reasons) || stored != s.steps {
		t.Errorf("Spex has %d steps and %v, want %d and %v", stored, got, s.steps, s.reasons)
	}
	if c := r.Counts(); c.Records != int64(s.records) || c.Waiting != 0 || s.lastMark != s.records {
		t.Errorf("of %d records, %d are confirmed: %+v", s.records, s.lastMark, c)
	}
	if most := 2*int(time.Since(began).Seconds()) + 4; s.heard.requests > most {
		t.Errorf("%d requests in %v", s.heard.requests, time.Since(began))
	}
}

func TestARecordThatIsDroppedWithoutAReasonIsUnaccounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		h := r.listen()
		r.source = readFunc(func(ctx context.Context, _ source.Sink) error {
			r.books.receive() // this one never reaches the mapping
			r.books.receive()
			err := r.take(ctx, &source.Record{}, func(m *mapping.Mapper) ([]*spexv1.TransitionRequest, error) {
				_, err := m.Map(&source.Record{JSON: ofTwenty(1)})
				return nil, err
			})
			r.books.balance(0, err)
			return err
		})
		if err := r.Pipeline.Run(t.Context()); err != nil || h.byReason()["unaccounted"] != 2 || r.Counts().Unaccounted != 2 {
			t.Error(err, h.counts, r.Counts())
		}
	})
}

func TestOnlyUncheckedRecordsWaitForTheirCounts(t *testing.T) {
	for record, want := range map[string]error{`{}`: nil, `{"id":1}`: errUntold} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			h := r.listen()
			h.away = func() bool { return true }
			r.start(3, false, func(int) string { return record })
			if err := <-r.ended; !errors.Is(err, want) || h.released != (want == nil) || (r.confirmed.Load() > 0) != (want == nil) {
				t.Errorf("%s: %v, released: %v, %d confirmed", record, err, h.released, r.confirmed.Load())
			}
		})
	}
}

func TestOnlyAWholeReadingClearsItsInput(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			h := r.listen()
			r.ReadAgain = true
			r.start(1, interrupted, func(int) string { return `{"id":1}` })
			pass(time.Minute)
			r.stop()
			err := <-r.ended
			cleared := len(h.again) == 1 && h.counts[lineKey{"job", "bad_record", h.again[0]}] == 1
			if err != nil || cleared == interrupted {
				t.Errorf("interrupted: %v: %v, %+v", interrupted, err, h)
			}
		})
	}
}

func TestTheBooksFitIntoARequest(t *testing.T) {
	var b books
	const n = 5000
	for i := range uint64(n) {
		b.add(entry{fate: []fate{bad, refused, edited, incomplete, unknownValue}[i%5], spec: fmt.Sprint(i % 256), input: i}, 1)
		b.clear([]uint64{i})
	}
	records, sum := b.report(0), uint64(0)
	for _, c := range records.Counts {
		sum += c.Count
	}
	if max(len(records.Counts), len(records.ReadAgain)) > maxReported || sum != n {
		t.Errorf("%d counts add up to %d, and %d inputs are cleared", len(records.Counts), sum, len(records.ReadAgain))
	}
}

func TestEditsShowWithoutTheOldRow(t *testing.T) {
	var rows countedRows
	rows.take(&spexv1.TransitionRequest{Id: "a", Past: &typesv1.Past{Steps: []*typesv1.PastStep{{Once: 1, Data: map[string]string{"n": "5"}}}}}, client.EffectAdopted)
	for i, c := range []struct {
		key    uint64
		id, n  string
		effect client.Effect
		want   mapping.Edit
	}{
		{1, "a", "5.00", client.EffectUnchanged, ""},
		{1, "a", "50", client.EffectUnchanged, mapping.OtherData},
		{1, "b", "50", client.EffectStep, mapping.OtherInstance},
		{2, "a", "5", client.EffectStep, ""},
		{2, "a", "5", client.EffectUnchanged, ""},
		{3, "a", "5", client.EffectUnchanged, mapping.MaybeEdited},
	} {
		step := &spexv1.TransitionRequest{Id: c.id, Data: map[string]string{"n": c.n}, Once: &typesv1.Once{Key: c.key}}
		if got := rows.take(step, c.effect); got != c.want {
			t.Errorf("step %d: %q, want %q", i, got, c.want)
		}
	}
}

func TestMisreadAmountsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rigOf(t, "name: m\nsource: {jsonl: {file: f}}\nsteps: [{spec: job, id: e.id, state: e.id, data: {sum: e.sum}}]")
		h := r.listen()
		r.declare("job", &typesv1.Specification{Data: []*typesv1.DataField{{Name: "sum", Type: typesv1.DataType_DATA_TYPE_NUMBER}}})
		r.start(2, false, func(i int) string { return fmt.Sprintf(`{"id":1,"sum":%q}`, []string{"2.000", "59,90"}[i]) })
		if err := <-r.ended; err != nil || r.Counts().Misread != 1 || h.byReason()["bad_record"] != 1 {
			t.Error(err, h.counts, r.Counts())
		}
	})
}
