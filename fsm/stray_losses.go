package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A stray loss is a missing step whose instance is unknown, such as a cut line of a log. Every shard keeps it for its specification. It may
// be the step of any instance that was under way then, but only an instance with a fault after it takes it as a missing step. So correct
// instances cost nothing, and stay checked.

const (
	// maxStrayLosses bounds the stray losses of one specification. Beyond it, the earliest two become one, for any number of steps.
	maxStrayLosses = 512
	// strayPageSize is how many instances a search for those that stray losses concern reads under the lock.
	strayPageSize = 256
)

// strayLosses has the stray losses of a shard by specification, without a version, each list sorted by the time of the loss. A list is
// replaced, never changed.
type strayLosses map[machine.SpecKey][]*statev1.StrayLoss

func (all strayLosses) of(spec machine.SpecKey) []*statev1.StrayLoss {
	return all[machine.SpecKey{Namespace: spec.Namespace, Name: spec.Name}]
}

// add takes the losses of a command or a snapshot record. now dates those without a time.
func (all strayLosses) add(c *statev1.StrayLosses, now int64) {
	key := machine.SpecKey{Namespace: strings.Clone(c.GetNamespace()), Name: strings.Clone(c.GetSpec())}
	list := slices.Clone(all[key])
	for _, loss := range c.GetList() {
		loss = ownCopyOf(loss)
		if loss.Until == 0 {
			loss.From = min(cmp.Or(loss.From, now), now)
			loss.Until = now + 1
		}
		list = withStrayLoss(list, loss)
	}
	all[key] = list
}

// ownCopyOf returns a copy of a loss that shares no memory with the log entry which has brought it.
func ownCopyOf(loss *statev1.StrayLoss) *statev1.StrayLoss {
	loss = proto.CloneOf(loss)
	loss.Reason, loss.Action = strings.Clone(loss.Reason), strings.Clone(loss.Action)
	if loss.Position != nil {
		loss.Position.Source = strings.Clone(loss.Position.Source)
	}
	return loss
}

// withStrayLoss adds a loss to a list, in place. A loss that is told again replaces the first telling if its source is read again, if it
// has grown, or if it is better known when it ended.
func withStrayLoss(list []*statev1.StrayLoss, loss *statev1.StrayLoss) []*statev1.StrayLoss {
	i := slices.IndexFunc(list, func(old *statev1.StrayLoss) bool { return old.Id == loss.Id })
	if i >= 0 {
		old := list[i]
		if loss.Again <= old.Again && loss.Steps <= old.Steps && loss.Until >= old.Until {
			return list
		}
		list = slices.Delete(list, i, i+1)
	}
	at, _ := slices.BinarySearchFunc(list, loss, func(a, b *statev1.StrayLoss) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.Id, b.Id))
	})
	list = slices.Insert(list, at, loss)
	if len(list) <= maxStrayLosses {
		return list
	}
	a, b := list[0], list[1]
	list[1] = &statev1.StrayLoss{
		Id: a.Id, Reason: b.Reason, From: a.From, Until: max(a.Until, b.Until), MayLower: a.MayLower || b.MayLower,
		Position: b.Position, Again: max(a.Again, b.Again),
	}
	return list[1:]
}

// records returns the losses in the form in which a snapshot of the shard stores them.
func (all strayLosses) records() (list []*statev1.Record) {
	for _, key := range slices.SortedFunc(maps.Keys(all), machine.SpecKey.Compare) {
		losses := &statev1.StrayLosses{Namespace: key.Namespace, Spec: key.Name, List: all[key]}
		list = append(list, &statev1.Record{Kind: &statev1.Record_StrayLosses{StrayLosses: losses}})
	}
	return list
}

// applyStrayLosses applies the command RecordStrayLosses: it keeps new losses, or has one instance take those that the shard has.
func (m missingStepRecorder) applyStrayLosses(c *statev1.StrayLosses) machine.Result {
	if m.entry.Level < feature.StrayLosses {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.StrayLosses)
	}
	if c.GetInstance() == "" {
		m.shard.strayLosses.add(c, m.entry.Now)
		m.entry.Now++ // steps without event times are dated by this clock, and the next one must come after the losses
		return machine.Result{}
	}
	key := machine.Key{Namespace: c.GetNamespace(), ID: c.GetInstance()}
	m.shard.extendErasureIfGone(key.Proto())
	if err := m.shard.checkOwned(key); err != nil {
		return machine.Result{Err: err}
	}
	m.excuseByStrayLosses(m.shard.loadRecord(key), judge.Arrival{})
	return machine.Result{}
}

// excuseByStrayLosses gives an instance with a fault the stray losses that may be its steps, and withdraws the findings that they could
// explain. It reports whether there were any. rec may be nil.
func (m missingStepRecorder) excuseByStrayLosses(rec *judge.InstanceRecord, arrival judge.Arrival) bool {
	entries := m.strayStepsOf(rec, arrival)
	for _, entry := range entries {
		others := rec.Live.Missing.Where(func(old *statev1.MissingStep) bool { return entry.Request == 0 || old.Request != entry.Request })
		m.excuseBy(rec, m.judge.Spec(rec.Live.Spec), others.With(entry))
	}
	return len(entries) > 0
}

// excuseByStrayLosses has the stray losses considered if the request, which has become a step, has changed the faults of its instance.
// An implied step waits for the step of its record, without which no replay can rank it.
func (p *stepPipeline) excuseByStrayLosses(judged *stepInsertionResult) {
	if p.in.Deviations == p.deviationsBefore || p.cmd == nil && p.in.History.At(judged.seq).Kind == judge.StepImplied {
		return
	}
	arrival := judge.Arrival{Position: p.observation.GetPosition(), Again: p.observation.GetReading().GetAgain(), SeqBefore: p.seqBefore}
	if p.shard.missingSteps().excuseByStrayLosses(p.rec, arrival) {
		judged.afterForbidden = p.version.AfterForbidden(&p.in.History, judged.seq, p.entry.Level)
	}
}

// strayStepsOf returns the missing steps that a restore and the stray losses of its specification add to an instance with a fault. It
// changes nothing.
func (m missingStepRecorder) strayStepsOf(rec *judge.InstanceRecord, arrival judge.Arrival) (steps []*statev1.MissingStep) {
	in := rec.Instance()
	if in == nil || in.Deviations == nil {
		return nil
	}
	lost := m.lostBeforeBeginning(rec, arrival)
	if lost != nil {
		steps = append(steps, lost)
	}
	losses := m.shard.strayLosses.of(in.Spec)
	if len(losses) == 0 {
		return steps
	}
	losses = slices.DeleteFunc(slices.Clone(losses), func(loss *statev1.StrayLoss) bool { return wasReadAgain(rec, arrival, loss) })
	return append(steps, m.judge.Spec(in.Spec).StraySteps(rec, losses, arrival)...)
}

// wasReadAgain reports whether a later run of ingest than the one which has lost a record has judged the instance of rec anew. If the
// record is still bad, that run has told the loss again.
func wasReadAgain(rec *judge.InstanceRecord, arrival judge.Arrival, loss *statev1.StrayLoss) bool {
	isLater := func(source string, again int64) bool {
		return loss.Position != nil && again > loss.Again && positions.SameMapping(source, loss.Position.Source)
	}
	if rec.Positions == nil { // this is the first record of the instance
		return isLater(arrival.Position.GetSource(), arrival.Again)
	}
	return slices.ContainsFunc(rec.Positions.All(), func(p positions.SourcePosition) bool {
		return p.Read.GetAnew() && isLater(p.Source, p.Read.GetAgain())
	})
}

// ExcusesFor returns the commands that make instances take some stray losses, which the shard must have already. These are the instances
// whose faults were found before it had them.
func (s *Shard) ExcusesFor(losses *statev1.StrayLosses) (cmds []*statev1.Command) {
	since := s.Time().UnixNano()
	for _, loss := range losses.GetList() {
		if loss.From != 0 || loss.Until != 0 {
			since = min(since, cmp.Or(loss.From, loss.Until))
		}
	}
	var ids []string
	collect := func(hits []listedInstanceRecord) {
		for _, h := range hits {
			if len(s.missingSteps().strayStepsOf(s.records.RecordOf(h.CacheEntry), judge.Arrival{})) > 0 {
				ids = append(ids, strings.Clone(h.ID))
			}
		}
	}
	for _, only := range []Only{{Findings: true, Since: time.Unix(0, since-rules.Skew)}, {Overdue: true}} {
		q := instanceSearch{namespace: losses.GetNamespace(), spec: losses.GetSpec(), only: only, order: byLastStep, limit: strayPageSize}
		for more := true; more; {
			q.after, more = s.findInstances(q, collect)
		}
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		one := &statev1.StrayLosses{Namespace: losses.GetNamespace(), Spec: losses.GetSpec(), Instance: id}
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_RecordStrayLosses{RecordStrayLosses: one}})
	}
	return cmds
}
