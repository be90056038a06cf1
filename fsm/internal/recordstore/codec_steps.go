package recordstore

import (
	"encoding/binary"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/codec"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Flags of a packed step. Above them lie the lowest bit of its verdict, its kind, and the rest of the verdict: so a usual step
// needs one byte.
const (
	stepEventTime = 1 << iota
	stepJudged
	stepOrigin
	stepTimedOut
	stepData
	stepFindings
	stepFlagBits = iota
)

// kindWithEvidence is added to the kind of a packed step if its evidence and its shift follow its transition.
const kindWithEvidence = 1 << 3

// kindWithStamp is added if its stamp follows these.
const kindWithStamp = 1 << 4

// Flags of packed evidence; its own flags lie above them.
const (
	evidenceOtherSource = 1 << iota
	evidenceRest
	evidenceFlagBits = iota
)

// Forms of a packed transition.
const (
	transitionSpelled = iota
	// transitionContinues is spelled without its source, which is the target of the step before.
	transitionContinues
)

// Flags of a packed origin; its sequence number lies above them.
const (
	originDeviates = 1 << iota
	originFlagBits = iota
)

// packHistory packs the steps of a history, with their times relative to a beginning.
func packHistory(b []byte, h *judge.StepHistory, beginning int64) []byte {
	b = binary.AppendUvarint(b, uint64(h.Len()))
	before := &judge.Step{Time: beginning}
	for seq := h.First; h.Has(seq); seq++ {
		b, before = packStep(b, h, seq, before), h.At(seq)
	}
	return b
}

// unpackHistory reads the steps of a history that has only its first sequence number.
func (p *RecordCodec) unpackHistory(u *RecordDecoder, h *judge.StepHistory, beginning int64) {
	n := u.count()
	h.Steps.Grow(n + 1)
	st := judge.Step{Time: beginning}
	for range n {
		st = p.unpackStep(u, h, &st)
		h.Steps.Append(st)
	}
}

// packStep packs a step of a history. before is the step before it, or has only a time.
func packStep(b []byte, h *judge.StepHistory, seq uint64, before *judge.Step) []byte {
	st := h.At(seq)
	hasEvidence := st.OrderEvidence != judge.OrderEvidence{} || st.RankOffset != 0
	verdict, kind := uint64(uint32(st.Verdict)), uint64(st.Kind)|judge.FlagIf(hasEvidence, kindWithEvidence)|judge.FlagIf(st.Stamp != "", kindWithStamp)
	b = binary.AppendUvarint(b, (verdict&1|kind<<1|verdict>>1<<9)<<stepFlagBits|
		judge.FlagIf(st.EventTime != 0, stepEventTime)|judge.FlagIf(st.Judgement != nil, stepJudged)|judge.FlagIf(st.Origin != nil, stepOrigin)|judge.FlagIf(st.TimedOut, stepTimedOut)|
		judge.FlagIf(st.Data != "", stepData)|judge.FlagIf(st.Findings != nil, stepFindings))
	b = packTransition(b, st.T, before.T)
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
		if o.GetSeq() < h.First || o.GetSeq() >= seq { // else an earlier step has its transition
			b = packTransition(b, new(machine.TransitionOf(o.GetTransition())), nil)
		}
	}
	return b
}

// unpackStep reads the next step of a history that has the steps before it.
func (p *RecordCodec) unpackStep(u *RecordDecoder, h *judge.StepHistory, before *judge.Step) judge.Step {
	flags := u.uvarint()
	above := flags >> stepFlagBits
	st := judge.Step{Verdict: typesv1.Verdict(uint32(above&1 | above>>9<<1)), Kind: judge.StepKind(above>>1) &^ (kindWithEvidence | kindWithStamp), TimedOut: flags&stepTimedOut != 0}
	st.T = p.unpackTransition(u, before.T)
	if above>>1&kindWithEvidence != 0 {
		unpackEvidence(u, &st, before)
	}
	if above>>1&kindWithStamp != 0 {
		st.Stamp = UnpackStamp(u, h)
	}
	st.Time = before.Time + u.varint()
	if flags&stepEventTime != 0 {
		st.EventTime = st.Time + u.varint()
	}
	if flags&stepData != 0 {
		st.Data = rules.Data(u.text())
	}
	if flags&stepFindings != 0 {
		st.Findings = judge.FindingsOf(unpackMessage(u, &statev1.StepRecord{}).Findings)
	}
	if flags&stepJudged != 0 {
		st.Judgement = unpackMessage(u, &typesv1.Judgement{})
	}
	if flags&stepOrigin != 0 {
		v := u.uvarint()
		st.Origin = &typesv1.Origin{Seq: v >> originFlagBits, Deviates: v&originDeviates != 0}
		if seq := st.Origin.Seq; !h.Has(seq) {
			st.Origin.Transition = machine.TransitionProto(*p.unpackTransition(u, nil))
		} else {
			st.Origin.Transition = machine.TransitionProto(*h.At(seq).T)
		}
	}
	return st
}

// packEvidence leaves out the source if it is that of the step before.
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

func unpackEvidence(u *RecordDecoder, st, before *judge.Step) {
	flags := u.uvarint()
	st.Flags, st.Source, st.Database = judge.OrderFlags(flags>>evidenceFlagBits), before.Source, before.Database
	if flags&evidenceOtherSource != 0 {
		both := u.uvarint()
		st.Source, st.Database = uint32(both), uint16(both>>32)
	}
	if flags&evidenceRest == 0 {
		return
	}
	rest := u.varint()
	st.RankOffset = int16(rest >> 1)
	if rest&1 != 0 {
		st.Extra = unpackMessage(u, &statev1.RareEvidence{})
	}
}

func packTransition(b []byte, t, before *model.Transition) []byte {
	if before != nil && before.To == t.From {
		b = append(b, transitionContinues)
	} else {
		b = packText(append(b, transitionSpelled), t.From)
	}
	return packText(packText(b, t.Action), t.To)
}

func (p *RecordCodec) unpackTransition(u *RecordDecoder, before *model.Transition) *model.Transition {
	if u.uvarint() == transitionContinues {
		wellFormed(before != nil)
		return p.Names.transition(model.Transition{From: before.To, Action: u.text(), To: u.text()})
	}
	return p.Names.transition(model.Transition{From: u.text(), Action: u.text(), To: u.text()})
}

func packMessage(b []byte, m proto.Message) []byte {
	b, _ = codec.Append(binary.AppendUvarint(b, uint64(codec.Size(m))), m) // never fails
	return b
}

func unpackMessage[M codec.Generated](u *RecordDecoder, m M) M {
	_ = m.UnmarshalVT([]byte(u.text())) // never fails: packMessage has encoded it
	return m
}

// packRunState packs where an instance may be, and its violations.
func packRunState(b []byte, t *judge.RunState) []byte {
	at, _ := t.At.MarshalBinary() // never fails
	b = binary.AppendUvarint(packText(b, string(at)), t.From<<1|judge.FlagIf(t.Anywhere, 1))
	b = binary.AppendUvarint(b, uint64(len(t.Violations)))
	for _, v := range t.Violations {
		b = packMessage(b, v.Record)
	}
	return b
}

func unpackRunState(u *RecordDecoder) *judge.RunState {
	t := &judge.RunState{}
	_ = t.At.UnmarshalBinary([]byte(u.text())) // never fails: packRunState has encoded it
	from := u.uvarint()
	t.From, t.Anywhere = from>>1, from&1 != 0
	for range u.count() {
		t.Violations = append(t.Violations, &judge.RunViolation{Record: unpackMessage(u, &statev1.RunViolationRecord{})})
	}
	return t
}

// A packed stamp is a head, and perhaps the id of a trace as 16 bytes. The head is all that stands before that id. It is spelled,
// unless the stamp of a recent step begins with it.

const (
	// stampTraced is the flag for the 16 bytes. Above it lies how many steps back the head is found, or 0.
	stampTraced = 1
	// stampReach is how far back a head is looked for.
	stampReach = 8
	// traceDigits is the length of an id of W3C Trace Context.
	traceDigits = 32
)

// hexValues has the value of each hexadecimal digit in lower case, and 0xff for all other bytes.
var hexValues = func() (values [256]byte) {
	for c := range values {
		values[c] = byte(strings.IndexByte("0123456789abcdef", byte(c)))
	}
	return values
}()

// cutTrace returns the head of a stamp, and the id with which the stamp ends.
func cutTrace(stamp string) (head string, id [traceDigits / 2]byte, found bool) {
	if len(stamp) < traceDigits {
		return stamp, id, false
	}
	head, digits := stamp[:len(stamp)-traceDigits], stamp[len(stamp)-traceDigits:]
	for i := range id {
		high, low := hexValues[digits[2*i]], hexValues[digits[2*i+1]]
		if high|low > 0xf {
			return stamp, id, false
		}
		id[i] = high<<4 | low
	}
	return head, id, true
}

// PackStamp packs the stamp of a step of a history.
func PackStamp(b []byte, h *judge.StepHistory, seq uint64) []byte {
	stamp := string(h.At(seq).Stamp)
	head, id, traced := cutTrace(stamp)
	var back uint64
	for n := uint64(1); n <= min(stampReach, seq-h.First); n++ {
		earlier := string(h.At(seq - n).Stamp)
		if len(earlier) == len(stamp) && strings.HasPrefix(earlier, head) {
			back = n
			break
		}
	}
	b = binary.AppendUvarint(b, back<<1|judge.FlagIf(traced, stampTraced))
	if back == 0 {
		b = packText(b, head)
	}
	if traced {
		b = append(b, id[:]...)
	}
	return b
}

// packedStampSize estimates the packed bytes for each stamp of a history, from the step at an index and the one before it.
func packedStampSize(h *judge.StepHistory, at int) int {
	stamp := string(h.Steps.At(at).Stamp)
	head := stamp[:max(0, len(stamp)-traceDigits)]
	if at == 0 || !strings.HasPrefix(string(h.Steps.At(at-1).Stamp), head) {
		return len(stamp)
	}
	return 1 + traceDigits/2 + len(head)/h.Len()
}

// UnpackStamp reads the stamp of the next step of a history.
func UnpackStamp(u *RecordDecoder, h *judge.StepHistory) provenance.Stamp {
	flags := u.uvarint()
	traced := flags&stampTraced != 0
	var head string
	if back := int(flags >> 1); back == 0 {
		head = u.text()
	} else {
		wellFormed(back <= h.Len())
		earlier := string(h.Steps.At(h.Len() - back).Stamp)
		wellFormed(!traced || len(earlier) >= traceDigits)
		head = earlier[:len(earlier)-int(judge.FlagIf(traced, traceDigits))]
	}
	if !traced {
		return provenance.Stamp(head)
	}
	var digits [traceDigits]byte
	hex.Encode(digits[:], []byte(u.take(traceDigits/2)))
	return provenance.Stamp(head + string(digits[:]))
}
