package recordstore

import (
	"encoding/binary"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/codec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A packed step begins with a varint. Its lowest bits are these flags, which say whether the step has timed out, and which optional fields
// follow. Above them lie the lowest bit of the verdict, the kind, and the rest of the verdict, so that a usual step needs one byte.
const (
	stepEventTime = 1 << iota
	stepJudged
	stepOrigin
	stepTimedOut
	stepData
	stepFindings
	stepFlagBits = iota
)

// kindWithEvidence is a flag in the kind of a packed step. It is set if the step's transition is followed by its order evidence, and by the
// difference between its rank and its sequence number.
const kindWithEvidence = 1 << 3

// kindWithStamp is a flag in the kind of a packed step. It is set if the step's stamp follows its transition and order evidence.
const kindWithStamp = 1 << 4

// The flags in the lowest bits of the varint with which the packed order evidence of a step begins. The evidence's own flags
// (judge.OrderEvidenceFlags) lie above them.
const (
	// evidenceOtherSource is set in a step's packed order evidence if the hashes of its source and its database follow. They are left out
	// if the step before has the same ones.
	evidenceOtherSource = 1 << iota
	// evidenceRest is set in a step's packed order evidence if the difference between its rank and its sequence number follows, and perhaps
	// the evidence that few steps have, such as causes and a row version.
	evidenceRest
	evidenceFlagBits = iota
)

// The two forms in which the transition of a step is packed. The lowest bit of the transition's first byte says which it has.
const (
	// transitionSpelled begins a packed transition that has all three names: the old state, the action and the new state.
	transitionSpelled = iota
	// transitionContinues begins a packed transition that leaves out the old state, since that is the new state of the step before.
	transitionContinues
)

// plainEvidence has the flags that most steps without an event time have besides judge.DatedByArrival. If that is all their evidence, these
// flags lie in the spare bits of the transition's first byte, and the evidence takes no space. Only steps from feature.ArrivalTimes on have
// this form.
const plainEvidence = judge.Movable | judge.NewestSoFar | judge.NamedState

// plainEvidenceOf returns the flags of a step that fit into the first byte of its transition, or 0 if its evidence must be packed whole.
func plainEvidenceOf(st *judge.Step) judge.OrderEvidenceFlags {
	flags := st.Flags & plainEvidence
	if st.RankOffset != 0 || (st.OrderEvidence != judge.OrderEvidence{Flags: flags | judge.DatedByArrival}) {
		return 0
	}
	return flags
}

// A packed step may have an origin, the earlier step that explains why it is forbidden. The origin begins with a varint, whose lowest bit
// (originDeviates) says whether that step deviates itself. Its sequence number lies above that bit.
const (
	originDeviates = 1 << iota
	originFlagBits = iota
)

// packHistory appends the number of steps in a history, and then the steps. The time of the first step is packed as its difference from the
// parameter beginning.
func packHistory(b []byte, h *judge.StepHistory, beginning int64) []byte {
	b = binary.AppendUvarint(b, uint64(h.Len()))
	before := &judge.Step{Time: beginning}
	for seq := h.First; h.Has(seq); seq++ {
		b, before = packStep(b, h, seq, before), h.At(seq)
	}
	return b
}

// unpackHistory reads packed steps into h, an empty history whose first sequence number (First) must be set. The packed time of the first
// step is a difference from the parameter beginning.
func (c *RecordCodec) unpackHistory(d *RecordDecoder, h *judge.StepHistory, beginning int64) {
	n := d.count()
	h.Steps.Grow(n + 1)
	st := judge.Step{Time: beginning}
	for range n {
		st = c.unpackStep(d, h, &st)
		h.Steps.Append(st)
	}
}

// packStep appends the step seq of the history h. It packs the time, old state and source relative to the parameter before, which is the
// preceding step or, for the first step, has only the time to count from.
func packStep(b []byte, h *judge.StepHistory, seq uint64, before *judge.Step) []byte {
	st := h.At(seq)
	plain := plainEvidenceOf(st)
	hasEvidence := plain == 0 && (st.OrderEvidence != judge.OrderEvidence{} || st.RankOffset != 0)
	verdict, kind := uint64(uint32(st.Verdict)), uint64(st.Kind)|judge.FlagIf(hasEvidence, kindWithEvidence)|judge.FlagIf(st.Stamp != "", kindWithStamp)
	b = binary.AppendUvarint(b, (verdict&1|kind<<1|verdict>>1<<9)<<stepFlagBits|
		judge.FlagIf(st.EventTime != 0, stepEventTime)|judge.FlagIf(st.Judgement != nil, stepJudged)|
		judge.FlagIf(st.Origin != nil, stepOrigin)|judge.FlagIf(st.TimedOut, stepTimedOut)|
		judge.FlagIf(st.Data != "", stepData)|judge.FlagIf(st.Findings != nil, stepFindings))
	b = packTransition(b, st.T, before.T, plain)
	if hasEvidence {
		b = packEvidence(b, st, before)
	}
	if st.Stamp != "" {
		b = PackStamp(b, h, seq)
	}
	b = binary.AppendVarint(b, st.Time-before.Time)
	if st.EventTime != 0 {
		b = binary.AppendVarint(b, st.EventTime-st.Time)
	}
	if st.Data != "" {
		b = packText(b, string(st.Data))
	}
	if st.Findings != nil {
		b = packMessage(b, &statev1.StepRecord{Findings: st.Findings.List()})
	}
	if st.Judgement != nil {
		b = packMessage(b, st.Judgement)
	}
	if o := st.Origin; o != nil {
		b = binary.AppendUvarint(b, o.GetSeq()<<originFlagBits|judge.FlagIf(o.GetDeviates(), originDeviates))
		if o.GetSeq() < h.First || o.GetSeq() >= seq { // else the history has the origin step, and so its transition
			b = packTransition(b, new(machine.TransitionOf(o.GetTransition())), nil, 0)
		}
	}
	return b
}

// unpackStep reads the next packed step. h has the steps that were read so far. The parameter before is the last of them or, for the first
// step, has only the time to count from.
func (c *RecordCodec) unpackStep(d *RecordDecoder, h *judge.StepHistory, before *judge.Step) judge.Step {
	flags := d.uvarint()
	above := flags >> stepFlagBits
	st := judge.Step{
		Verdict:  typesv1.Verdict(uint32(above&1 | above>>9<<1)),
		Kind:     judge.StepKind(above>>1) &^ (kindWithEvidence | kindWithStamp),
		TimedOut: flags&stepTimedOut != 0,
	}
	form := d.uvarint()
	st.T = c.unpackTransition(d, form, before.T)
	if plain := judge.OrderEvidenceFlags(form >> 1); plain != 0 {
		st.Flags = plain | judge.DatedByArrival
	}
	if above>>1&kindWithEvidence != 0 {
		unpackEvidence(d, &st, before)
	}
	if above>>1&kindWithStamp != 0 {
		st.Stamp = UnpackStamp(d, h)
	}
	st.Time = before.Time + d.varint()
	if flags&stepEventTime != 0 {
		st.EventTime = st.Time + d.varint()
	}
	if flags&stepData != 0 {
		st.Data = rules.Data(d.text())
	}
	if flags&stepFindings != 0 {
		st.Findings = judge.FindingsOf(unpackMessage(d, &statev1.StepRecord{}).Findings)
	}
	if flags&stepJudged != 0 {
		st.Judgement = unpackMessage(d, &typesv1.Judgement{})
	}
	if flags&stepOrigin != 0 {
		v := d.uvarint()
		st.Origin = &typesv1.Origin{Seq: v >> originFlagBits, Deviates: v&originDeviates != 0}
		if seq := st.Origin.Seq; !h.Has(seq) {
			st.Origin.Transition = machine.TransitionProto(*c.unpackTransition(d, d.uvarint(), nil))
		} else {
			st.Origin.Transition = machine.TransitionProto(*h.At(seq).T)
		}
	}
	return st
}

// packEvidence appends the order evidence of the step st, and the difference between its rank and its sequence number. It leaves out the
// source if the preceding step, the parameter before, has the same one.
func packEvidence(b []byte, st, before *judge.Step) []byte {
	otherSource, rest := st.Source != before.Source || st.Database != before.Database, st.RankOffset != 0 || st.Extra != nil
	b = binary.AppendUvarint(b, uint64(st.Flags)<<evidenceFlagBits|judge.FlagIf(otherSource, evidenceOtherSource)|judge.FlagIf(rest, evidenceRest))
	if otherSource {
		b = binary.AppendUvarint(b, uint64(st.Database)<<32|uint64(st.Source))
	}
	if rest {
		b = binary.AppendVarint(b, int64(st.RankOffset)<<1|int64(judge.FlagIf(st.Extra != nil, 1)))
	}
	if st.Extra != nil {
		b = packMessage(b, st.Extra)
	}
	return b
}

func unpackEvidence(d *RecordDecoder, st, before *judge.Step) {
	flags := d.uvarint()
	st.Flags, st.Source, st.Database = judge.OrderEvidenceFlags(flags>>evidenceFlagBits), before.Source, before.Database
	if flags&evidenceOtherSource != 0 {
		both := d.uvarint()
		st.Source, st.Database = uint32(both), uint16(both>>32)
	}
	if flags&evidenceRest == 0 {
		return
	}
	rest := d.varint()
	st.RankOffset = int16(rest >> 1)
	if rest&1 != 0 {
		st.Extra = unpackMessage(d, &statev1.RareEvidence{})
	}
}

func packTransition(b []byte, t, before *model.Transition, plain judge.OrderEvidenceFlags) []byte {
	if before != nil && before.To == t.From {
		b = append(b, byte(plain)<<1+transitionContinues)
	} else {
		b = packText(append(b, byte(plain)<<1+transitionSpelled), t.From)
	}
	return packText(packText(b, t.Action), t.To)
}

// unpackTransition reads the names of a transition. form is its first byte, which the caller has read.
func (c *RecordCodec) unpackTransition(d *RecordDecoder, form uint64, before *model.Transition) *model.Transition {
	if form&transitionContinues != 0 {
		wellFormed(before != nil)
		return c.Names.transition(model.Transition{From: before.To, Action: d.text(), To: d.text()})
	}
	return c.Names.transition(model.Transition{From: d.text(), Action: d.text(), To: d.text()})
}

func packMessage(b []byte, m proto.Message) []byte {
	b, _ = codec.Append(binary.AppendUvarint(b, uint64(codec.Size(m))), m) // never fails
	return b
}

func unpackMessage[M codec.Generated](d *RecordDecoder, m M) M {
	_ = m.UnmarshalVT([]byte(d.text())) // never fails: packMessage has encoded it
	return m
}

// packRunState appends the run state of an instance: where in its specification it may be, and the violations of its run.
func packRunState(b []byte, run *judge.RunState) []byte {
	at, _ := run.Frontier.MarshalBinary() // never fails
	b = binary.AppendUvarint(packText(b, string(at)), run.FromRank<<1|judge.FlagIf(run.Anywhere, 1))
	b = binary.AppendUvarint(b, uint64(len(run.Violations)))
	for _, v := range run.Violations {
		b = packMessage(b, v.Record)
	}
	return b
}

func unpackRunState(d *RecordDecoder) *judge.RunState {
	run := &judge.RunState{}
	_ = run.Frontier.UnmarshalBinary([]byte(d.text())) // never fails: packRunState has encoded it
	from := d.uvarint()
	run.FromRank, run.Anywhere = from>>1, from&1 != 0
	for range d.count() {
		run.Violations = append(run.Violations, &judge.RunViolation{Record: unpackMessage(d, &statev1.RunViolationRecord{})})
	}
	return run
}

// A stamp (provenance.Stamp) has the sender, transaction and trace of a step. It is packed as a prefix and, if it ends with a trace id,
// that id as 16 bytes. The prefix is all before the id. It is spelled out, unless the stamp of a recent step has the same one.

const (
	// stampTraced is set in the first varint of a packed stamp if the stamp ends with a trace id. The bits above it say how many steps back
	// there is a stamp with the same text before that id. They are 0 if that text is spelled out.
	stampTraced = 1
	// stampReach is how many steps back the packing of a step's stamp looks for a stamp that differs only in its trace id, to refer to that
	// in place of repeating the sender.
	stampReach = 8
	// traceDigits is the number of hexadecimal digits in a trace id (W3C Trace Context), with which the stamp of a step may end.
	traceDigits = 32
)

// hexValues has the value of each hexadecimal digit in lower case, and 0xff for all other bytes.
var hexValues = func() (values [256]byte) {
	for c := range values {
		values[c] = byte(strings.IndexByte("0123456789abcdef", byte(c)))
	}
	return values
}()

// cutTrace splits the stamp of a step into the trace id with which it ends, as bytes, and the prefix before that. If there is no such id,
// found is false, and the prefix is the whole stamp.
func cutTrace(stamp string) (prefix string, id [traceDigits / 2]byte, found bool) {
	if len(stamp) < traceDigits {
		return stamp, id, false
	}
	prefix, digits := stamp[:len(stamp)-traceDigits], stamp[len(stamp)-traceDigits:]
	for i := range id {
		high, low := hexValues[digits[2*i]], hexValues[digits[2*i+1]]
		if high|low > 0xf {
			return stamp, id, false
		}
		id[i] = high<<4 | low
	}
	return prefix, id, true
}

// PackStamp appends the provenance stamp of the step seq of a history. The packed form may refer to the stamps of the steps before it.
func PackStamp(b []byte, h *judge.StepHistory, seq uint64) []byte {
	stamp := string(h.At(seq).Stamp)
	prefix, id, traced := cutTrace(stamp)
	var back uint64
	for n := uint64(1); n <= min(stampReach, seq-h.First); n++ {
		earlier := string(h.At(seq - n).Stamp)
		if len(earlier) == len(stamp) && strings.HasPrefix(earlier, prefix) {
			back = n
			break
		}
	}
	b = binary.AppendUvarint(b, back<<1|judge.FlagIf(traced, stampTraced))
	if back == 0 {
		b = packText(b, prefix)
	}
	if traced {
		b = append(b, id[:]...)
	}
	return b
}

// packedStampSize estimates the average packed size of the stamps in the history h, for the cache's budget. It samples the step whose index
// is the parameter at, and checks whether that can refer to the stamp of the step before it.
func packedStampSize(h *judge.StepHistory, at int) int {
	stamp := string(h.Steps.At(at).Stamp)
	prefix := stamp[:max(0, len(stamp)-traceDigits)]
	if at == 0 || !strings.HasPrefix(string(h.Steps.At(at-1).Stamp), prefix) {
		return len(stamp)
	}
	return 1 + traceDigits/2 + len(prefix)/h.Len()
}

// UnpackStamp reads the provenance stamp of a step. h has the steps before it, to whose stamps the packed form may refer.
func UnpackStamp(d *RecordDecoder, h *judge.StepHistory) provenance.Stamp {
	flags := d.uvarint()
	traced := flags&stampTraced != 0
	var prefix string
	if back := int(flags >> 1); back == 0 {
		prefix = d.text()
	} else {
		wellFormed(back <= h.Len())
		earlier := string(h.Steps.At(h.Len() - back).Stamp)
		wellFormed(!traced || len(earlier) >= traceDigits)
		prefix = earlier[:len(earlier)-int(judge.FlagIf(traced, traceDigits))]
	}
	if !traced {
		return provenance.Stamp(prefix)
	}
	var digits [traceDigits]byte
	hex.Encode(digits[:], []byte(d.take(traceDigits/2)))
	return provenance.Stamp(prefix + string(digits[:]))
}
