package ingest

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// An Export makes a run take its input for finished, and its cluster for its own. The run maps all records before it sends a step, and then
// sends one instance after another, each in the order in which its steps happened. If line 1 has ship at 09:20 and line 2 has pay at 09:10,
// pay is sent first. Meanwhile the steps wait in a file, and take about 50 bytes of memory each.
//
// Each step has the place of its record as its trace id. So PlaceOf finds the line of a stored step, also of one that was held or moved.
// The exported fields may be read once the source has ended, and the methods called after the run.
type Export struct {
	// Latest is the latest event time that is not in the future, or zero if no step has one.
	Latest time.Time
	// Untimed counts the steps without an event time, by specification.
	Untimed map[string]int64

	file   *os.File
	writer *bufio.Writer
	size   int64
	// instances has the steps of each instance in the order of the input, and numbers the index of each id in it.
	instances [][]spooledStep
	numbers   map[string]int
	inputs    []exportInput
	records   int32

	mu sync.Mutex // guards unchecked
	// unchecked has what the run would otherwise have logged, by instance.
	unchecked map[string][]Unchecked
}

// Unchecked is a record or a step of an Export that got no verdict.
type Unchecked struct {
	Place source.Place
	// Spec is empty if it is not known. What is the same for all cases of a kind, such as "bad record".
	Spec, What, Why string
	// ListedAs is the kind or the reason of the entry that stands for it in the list of deviations, if there is one.
	ListedAs string
	// Held is set if the step was held. Only the cluster knows whether it still is.
	Held bool
}

// spooledStep is a step or a mark in the file of an Export.
type spooledStep struct {
	offset int64
	// time is the event time in Unix nanoseconds, or 0. version is the position that the mapping has given the step, if hasVersion is set.
	time    int64
	version uint64
	// line is the same for the steps of a line that two files begin with.
	line uint64
	size uint32
	// record counts the records of all inputs, and input is an index of Export.inputs.
	record, input               int32
	hasVersion, isMark, hasList bool
	// begins is set if the step claims the beginning of its instance, and hasWholeHistory if all steps do.
	begins, hasWholeHistory bool
	// isAdrift is set for a mark whose time is unreadable, and whose line tells nothing of its place.
	isAdrift bool
}

// exportInput is one file of an Export.
type exportInput struct {
	prefix string
	// ofInstances follows the times within each instance, and ofAll those of all steps, the last of which is last.
	ofInstances, ofAll direction
	last               spooledStep
}

// direction counts how often the time of a record is earlier and later than that of the record before it.
type direction struct{ earlier, later int }

func (d *direction) see(before, s spooledStep) {
	switch {
	case before.time == 0 || before.input != s.input || before.record == s.record:
	case s.time < before.time:
		d.earlier++
	case s.time > before.time:
		d.later++
	}
}

// order returns 1 if nearly all of a file has the oldest first, -1 if the newest, and 0 if its lines have no order.
func (in *exportInput) order() int {
	const few = 20 // one in so many, as in package eventlog
	switch d := cmp.Or(in.ofInstances, in.ofAll); {
	case d.earlier*few <= d.later:
		return 1
	case d.later*few <= d.earlier:
		return -1
	}
	return 0
}

// NewExport returns an Export for one run. It keeps the steps in an empty file, which the caller closes and removes after the run.
func NewExport(file *os.File) *Export {
	return &Export{
		Untimed: map[string]int64{}, file: file, writer: bufio.NewWriter(file),
		numbers: map[string]int{}, unchecked: map[string][]Unchecked{},
	}
}

// PlaceOf returns the place of a step with a trace id, or the zero value.
func (e *Export) PlaceOf(trace string) source.Place {
	input, line, _ := strings.Cut(trace, ":")
	i, err := strconv.Atoi(input)
	if err != nil {
		return source.Place{}
	}
	number, _ := strconv.ParseInt(line, 10, 64)
	return source.Place{Prefix: e.inputs[i].prefix, Number: number}
}

// Unchecked returns what got no verdict, by instance. The key is empty for records that name none.
func (e *Export) Unchecked() map[string][]Unchecked { return e.unchecked }

// note does nothing if e is nil.
func (e *Export) note(instance string, u Unchecked) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	instance = strings.Clone(instance) // an id shares the memory of its record
	e.unchecked[instance] = append(e.unchecked[instance], u)
}

// noteEffect notes a step whose response says that it was not judged. It does nothing if e is nil.
func (e *Export) noteEffect(it *item, r *spexv1.StepResponse) {
	u := Unchecked{Place: it.place, Spec: it.step.Spec}
	switch {
	case e == nil:
		return
	case r.Held != nil:
		u.What, u.Why, u.Held = "step that waits", "The log lacks the beginning or the cause that it waits for.", true
		u.ListedAs = ledger.Held.String()
	case r.Effect == client.EffectOutOfOrder:
		u.What, u.Why = "step out of order", "Its position or its time does not fit the other steps of its instance."
		u.ListedAs = ledger.OutOfOrder.String()
	case r.Effect == client.EffectSkipped && it.step.Adopt:
		u.What, u.Why = "step of an unknown instance", "Its action may lead to several states."
		u.ListedAs = ledger.NeverBegun.String()
	case r.Effect == client.EffectSkipped:
		u.What, u.Why = "step of an unknown instance", "No record has begun its instance before, and the mapping does not adopt it."
	default:
		return
	}
	e.note(it.step.Id, u)
}

// keep writes the steps and the marks of a record to the file.
func (e *Export) keep(steps []*spexv1.TransitionRequest, r *source.Record, hasList bool) error {
	if len(steps) == 0 {
		return nil
	}
	if n := len(e.inputs); n == 0 || e.inputs[n-1].prefix != r.Place.Prefix {
		e.inputs = append(e.inputs, exportInput{prefix: r.Place.Prefix})
	}
	e.records++
	input := len(e.inputs) - 1
	in := &e.inputs[input]
	trace := strconv.Itoa(input) + ":" + strconv.FormatInt(r.Place.Number, 10)
	line := xxhash.Sum64String(fmt.Sprint(r.Position, r.JSON))
	for _, step := range steps {
		step.TraceId = trace
		data, err := step.MarshalVT()
		if err == nil {
			_, err = e.writer.Write(data)
		}
		if err != nil {
			return fmt.Errorf("keep the steps for sorting: %w", err)
		}
		s := spooledStep{offset: e.size, size: uint32(len(data)), line: line, record: e.records, input: int32(input), hasList: hasList}
		s.isMark, s.version, s.hasVersion = protocol.Skipped(step), step.Position.GetMajor(), step.Position != nil && !step.Position.Global
		s.begins, s.hasWholeHistory = step.Begins, step.Reading.GetWholeHistory()
		e.size += int64(len(data))
		if step.EventTime != nil {
			at := step.EventTime.AsTime()
			s.time = at.UnixNano()
			if at.After(e.Latest) && time.Until(at) <= time.Duration(rules.Skew) {
				e.Latest = at
			}
		} else if !s.isMark {
			e.Untimed[step.Spec]++
		}
		n, known := e.numbers[step.Id]
		if !known {
			n = len(e.instances)
			e.numbers[strings.Clone(step.Id)], e.instances = n, append(e.instances, nil)
		}
		if s.time != 0 {
			in.ofInstances.see(lastTimed(e.instances[n]), s)
			in.ofAll.see(in.last, s)
			in.last = s
		}
		e.instances[n] = append(e.instances[n], s)
	}
	return nil
}

// lastTimed returns the last step that has a time, or the zero value.
func lastTimed(steps []spooledStep) spooledStep {
	for _, s := range slices.Backward(steps) {
		if s.time != 0 {
			return s
		}
	}
	return spooledStep{}
}

// withoutCopies removes the steps of an instance whose lines an earlier file has had too. The cluster would know them by their positions,
// but these are numbered anew. copies leaves out the marks.
func withoutCopies(steps []spooledStep) (rest []spooledStep, copies int64) {
	first := map[uint64]int32{}
	rest = steps[:0]
	for _, s := range steps {
		first[s.line] = cmp.Or(first[s.line], s.record)
		if first[s.line] == s.record {
			rest = append(rest, s)
		} else if !s.isMark {
			copies++
		}
	}
	return rest, copies
}

// sort returns the steps of an instance in the order of their positions if the mapping has given one to each, and else in that of their
// times. They stay as they are if a step has no time, or if the mapping's clock_skew explains all times that go back.
func (e *Export) sort(steps []spooledStep, skew mapping.ClockSkew) []spooledStep {
	byVersion, byTime := true, true
	var latest, back int64
	for _, s := range steps {
		byVersion, byTime = byVersion && (s.hasVersion || s.isMark), byTime && (s.time != 0 || s.isMark)
		if s.time != 0 {
			latest = max(cmp.Or(latest, s.time), s.time)
			back = max(back, latest-s.time)
		}
	}
	if !byVersion && (!byTime || skew.Explains(time.Duration(back))) {
		return steps
	}
	hasKey := func(s spooledStep) bool { return byVersion && s.hasVersion || !byVersion && s.time != 0 }
	first := slices.IndexFunc(steps, hasKey)
	if first < 0 {
		return steps
	}
	for i := range steps {
		if !hasKey(steps[i]) { // a mark with an unreadable key stays beside its neighbour
			neighbour := steps[max(i-1, first)]
			steps[i].time, steps[i].version = neighbour.time, neighbour.version
			steps[i].isAdrift = e.inputs[steps[i].input].order() == 0 || steps[0].input != steps[len(steps)-1].input
		}
	}
	slices.SortStableFunc(steps, func(a, b spooledStep) int {
		switch {
		case byVersion:
			return cmp.Compare(a.version, b.version)
		case a.time == b.time && a.input == b.input && e.inputs[a.input].order() < 0:
			return cmp.Compare(b.record, a.record)
		}
		return cmp.Compare(a.time, b.time)
	})
	if !byVersion && time.Duration(back) < skew.Allowed {
		e.leaveToClocks(steps)
	}
	return spreadMarks(steps)
}

// maxLeftToClocks is the most steps of an instance that the cluster can be trusted to sort, in whatever order they come.
const maxLeftToClocks = 100

// leaveToClocks takes the sorted steps of an instance whose times go back by no more than clocks may differ, and gives them the order of
// their lines again. The cluster then sorts them, and knows a fault that only wrong clocks may have caused. A creation record that is the
// earliest stays first. It does nothing if the lines are no evidence: they are in several files, or the newest come first.
func (e *Export) leaveToClocks(steps []spooledStep) {
	input := steps[0].input
	if slices.ContainsFunc(steps, func(s spooledStep) bool { return s.input != input || s.isAdrift }) {
		return
	}
	in := &e.inputs[input]
	// A step or two back prove no order of a short file.
	newestFirst := in.order() < 0 && (in.ofAll.earlier > 2 || hasEqualTimes(steps))
	canBeSorted := len(steps) <= maxLeftToClocks && slices.ContainsFunc(steps, func(s spooledStep) bool { return s.begins })
	if newestFirst || in.order() <= 0 && !canBeSorted {
		return
	}
	rest := steps
	for len(rest) > 0 && rest[0].record == steps[0].record && steps[0].begins && !steps[0].hasWholeHistory {
		rest = rest[1:]
	}
	slices.SortStableFunc(rest, func(a, b spooledStep) int { return cmp.Compare(a.record, b.record) })
}

func hasEqualTimes(sorted []spooledStep) bool {
	for i := 1; i < len(sorted); i++ {
		if sorted[i].time == sorted[i-1].time && sorted[i].record != sorted[i-1].record {
			return true
		}
	}
	return false
}

// maxSpread bounds the marks that spreadMarks makes for an instance.
const maxSpread = 10_000

// spreadMarks repeats the marks that are adrift around each record of an instance, since their steps may be missing anywhere.
func spreadMarks(steps []spooledStep) (spread []spooledStep) {
	var adrift []spooledStep
	for _, s := range steps {
		if s.isAdrift {
			adrift = append(adrift, s)
		}
	}
	if len(adrift) == 0 || len(adrift)*len(steps) > maxSpread {
		return steps
	}
	steps = slices.DeleteFunc(steps, func(s spooledStep) bool { return s.isAdrift })
	for i, s := range steps {
		if i == 0 || s.record != steps[i-1].record {
			spread = append(spread, adrift...)
		}
		spread = append(spread, s)
	}
	return append(spread, adrift...)
}

// sendExport queues the steps that the Export has kept.
func (p *Pipeline) sendExport(ctx context.Context) error {
	e := p.Export
	if err := e.writer.Flush(); err != nil {
		return fmt.Errorf("keep the steps for sorting: %w", err)
	}
	e.numbers = nil
	var sent uint64
	for i := range e.instances {
		steps, copies := withoutCopies(e.instances[i])
		e.instances[i] = nil
		p.count(func(c *Counts) { c.Effects[client.EffectAlreadyRead] += copies })
		steps = e.sort(steps, p.Mapping.ClockSkew)
		for len(steps) > 0 {
			n := 1
			for n < len(steps) && steps[n].record == steps[0].record && steps[n].offset > steps[n-1].offset {
				n++
			}
			sent++
			if err := p.sendRecord(ctx, steps[:n], sent); err != nil {
				return err
			}
			steps = steps[n:]
		}
	}
	return nil
}

// sendRecord queues steps of one record, as if the record had the given number in its file.
func (p *Pipeline) sendRecord(ctx context.Context, spooled []spooledStep, number uint64) error {
	if err := p.awaitRoom(ctx); err != nil {
		return err
	}
	steps := make([]*spexv1.TransitionRequest, len(spooled))
	for i, s := range spooled {
		data, step := make([]byte, s.size), &spexv1.TransitionRequest{}
		_, err := p.Export.file.ReadAt(data, s.offset)
		if err = cmp.Or(err, step.UnmarshalVT(data)); err != nil {
			return fmt.Errorf("read the sorted steps: %w", err)
		}
		if step.Position.GetGlobal() {
			step.Position.Major = number
		}
		if s.isAdrift { // or its copies would count once
			step.RequestId = ""
		}
		steps[i] = step
	}
	r := &source.Record{Place: p.Export.PlaceOf(steps[0].TraceId), Position: source.Position{Offset: number}}
	p.readings.attach(steps, r, spooled[0].hasList)
	p.queue.add(steps, r)
	return nil
}
