package fsm

import (
	"encoding/binary"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/proto"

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
func packHistory(b []byte, h *stepHistory, beginning int64) []byte {
	b = binary.AppendUvarint(b, uint64(h.len()))
	before := &step{time: beginning}
	for seq := h.first; h.has(seq); seq++ {
		b, before = packStep(b, h, seq, before), h.at(seq)
	}
	return b
}

// unpackHistory reads the steps of a history that has only its first sequence number.
func (p *recordCodec) unpackHistory(u *recordDecoder, h *stepHistory, beginning int64) {
	n := u.count()
	h.steps.Grow(n + 1)
	st := step{time: beginning}
	for range n {
		st = p.unpackStep(u, h, &st)
		h.steps.Append(st)
	}
}

// packStep packs a step of a history. before is the step before it, or has only a time.
func packStep(b []byte, h *stepHistory, seq uint64, before *step) []byte {
	st := h.at(seq)
	hasEvidence := st.orderEvidence != orderEvidence{} || st.rankOffset != 0
	verdict, kind := uint64(uint32(st.verdict)), uint64(st.kind)|flagIf(hasEvidence, kindWithEvidence)|flagIf(st.stamp != "", kindWithStamp)
	b = binary.AppendUvarint(b, (verdict&1|kind<<1|verdict>>1<<9)<<stepFlagBits|
		flagIf(st.eventTime != 0, stepEventTime)|flagIf(st.judgement != nil, stepJudged)|flagIf(st.origin != nil, stepOrigin)|flagIf(st.timedOut, stepTimedOut)|
		flagIf(st.data != "", stepData)|flagIf(st.findings != nil, stepFindings))
	b = packTransition(b, st.t, before.t)
	if hasEvidence {
		b = packEvidence(b, st, before)
	}
	if st.stamp != "" {
		b = packStamp(b, h, seq)
	}
	b = binary.AppendVarint(b, st.time-before.time)
	if st.eventTime != 0 {
		b = binary.AppendVarint(b, st.eventTime-st.time)
	}
	if st.data != "" {
		b = packText(b, string(st.data))
	}
	if st.findings != nil {
		b = packMessage(b, &statev1.StepRecord{Findings: st.findings.List()})
	}
	if st.judgement != nil {
		b = packMessage(b, st.judgement)
	}
	if o := st.origin; o != nil {
		b = binary.AppendUvarint(b, o.GetSeq()<<originFlagBits|flagIf(o.GetDeviates(), originDeviates))
		if o.GetSeq() < h.first || o.GetSeq() >= seq { // else an earlier step has its transition
			b = packTransition(b, new(transitionOf(o.GetTransition())), nil)
		}
	}
	return b
}

// unpackStep reads the next step of a history that has the steps before it.
func (p *recordCodec) unpackStep(u *recordDecoder, h *stepHistory, before *step) step {
	flags := u.uvarint()
	above := flags >> stepFlagBits
	st := step{verdict: typesv1.Verdict(uint32(above&1 | above>>9<<1)), kind: stepKind(above>>1) &^ (kindWithEvidence | kindWithStamp), timedOut: flags&stepTimedOut != 0}
	st.t = p.unpackTransition(u, before.t)
	if above>>1&kindWithEvidence != 0 {
		unpackEvidence(u, &st, before)
	}
	if above>>1&kindWithStamp != 0 {
		st.stamp = unpackStamp(u, h)
	}
	st.time = before.time + u.varint()
	if flags&stepEventTime != 0 {
		st.eventTime = st.time + u.varint()
	}
	if flags&stepData != 0 {
		st.data = rules.Data(u.text())
	}
	if flags&stepFindings != 0 {
		st.findings = findingsOf(unpackMessage(u, &statev1.StepRecord{}).Findings)
	}
	if flags&stepJudged != 0 {
		st.judgement = unpackMessage(u, &typesv1.Judgement{})
	}
	if flags&stepOrigin != 0 {
		v := u.uvarint()
		st.origin = &typesv1.Origin{Seq: v >> originFlagBits, Deviates: v&originDeviates != 0}
		if seq := st.origin.Seq; !h.has(seq) {
			st.origin.Transition = transitionProto(*p.unpackTransition(u, nil))
		} else {
			st.origin.Transition = transitionProto(*h.at(seq).t)
		}
	}
	return st
}

// packEvidence leaves out the source if it is that of the step before.
func packEvidence(b []byte, st, before *step) []byte {
	otherSource, rest := st.source != before.source || st.database != before.database, st.rankOffset != 0 || st.extra != nil
	b = binary.AppendUvarint(b, uint64(st.flags)<<evidenceFlagBits|flagIf(otherSource, evidenceOtherSource)|flagIf(rest, evidenceRest))
	if otherSource {
		b = binary.AppendUvarint(b, uint64(st.database)<<32|uint64(st.source))
	}
	if rest {
		b = binary.AppendVarint(b, int64(st.rankOffset)<<1|int64(flagIf(st.extra != nil, 1)))
	}
	if st.extra != nil {
		b = packMessage(b, st.extra)
	}
	return b
}

func unpackEvidence(u *recordDecoder, st, before *step) {
	flags := u.uvarint()
	st.flags, st.source, st.database = orderFlags(flags>>evidenceFlagBits), before.source, before.database
	if flags&evidenceOtherSource != 0 {
		both := u.uvarint()
		st.source, st.database = uint32(both), uint16(both>>32)
	}
	if flags&evidenceRest == 0 {
		return
	}
	rest := u.varint()
	st.rankOffset = int16(rest >> 1)
	if rest&1 != 0 {
		st.extra = unpackMessage(u, &statev1.RareEvidence{})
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

func (p *recordCodec) unpackTransition(u *recordDecoder, before *model.Transition) *model.Transition {
	if u.uvarint() == transitionContinues {
		wellFormed(before != nil)
		return p.names.transition(model.Transition{From: before.To, Action: u.text(), To: u.text()})
	}
	return p.names.transition(model.Transition{From: u.text(), Action: u.text(), To: u.text()})
}

func packMessage(b []byte, m proto.Message) []byte {
	b, _ = codec.Append(binary.AppendUvarint(b, uint64(codec.Size(m))), m) // never fails
	return b
}

func unpackMessage[M codec.Generated](u *recordDecoder, m M) M {
	_ = m.UnmarshalVT([]byte(u.text())) // never fails: packMessage has encoded it
	return m
}

// packRunState packs where an instance may be, and its violations.
func packRunState(b []byte, t *runState) []byte {
	at, _ := t.at.MarshalBinary() // never fails
	b = binary.AppendUvarint(packText(b, string(at)), t.from<<1|flagIf(t.anywhere, 1))
	b = binary.AppendUvarint(b, uint64(len(t.violations)))
	for _, v := range t.violations {
		b = packMessage(b, v.record)
	}
	return b
}

func unpackRunState(u *recordDecoder) *runState {
	t := &runState{}
	_ = t.at.UnmarshalBinary([]byte(u.text())) // never fails: packRunState has encoded it
	from := u.uvarint()
	t.from, t.anywhere = from>>1, from&1 != 0
	for range u.count() {
		t.violations = append(t.violations, &runViolation{record: unpackMessage(u, &statev1.RunViolationRecord{})})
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

// packStamp packs the stamp of a step of a history.
func packStamp(b []byte, h *stepHistory, seq uint64) []byte {
	stamp := string(h.at(seq).stamp)
	head, id, traced := cutTrace(stamp)
	var back uint64
	for n := uint64(1); n <= min(stampReach, seq-h.first); n++ {
		earlier := string(h.at(seq - n).stamp)
		if len(earlier) == len(stamp) && strings.HasPrefix(earlier, head) {
			back = n
			break
		}
	}
	b = binary.AppendUvarint(b, back<<1|flagIf(traced, stampTraced))
	if back == 0 {
		b = packText(b, head)
	}
	if traced {
		b = append(b, id[:]...)
	}
	return b
}

// packedStampSize estimates the packed bytes for each stamp of a history, from the step at an index and the one before it.
func packedStampSize(h *stepHistory, at int) int {
	stamp := string(h.steps.At(at).stamp)
	head := stamp[:max(0, len(stamp)-traceDigits)]
	if at == 0 || !strings.HasPrefix(string(h.steps.At(at-1).stamp), head) {
		return len(stamp)
	}
	return 1 + traceDigits/2 + len(head)/h.len()
}

// unpackStamp reads the stamp of the next step of a history.
func unpackStamp(u *recordDecoder, h *stepHistory) provenance.Stamp {
	flags := u.uvarint()
	traced := flags&stampTraced != 0
	var head string
	if back := int(flags >> 1); back == 0 {
		head = u.text()
	} else {
		wellFormed(back <= h.len())
		earlier := string(h.steps.At(h.len() - back).stamp)
		wellFormed(!traced || len(earlier) >= traceDigits)
		head = earlier[:len(earlier)-int(flagIf(traced, traceDigits))]
	}
	if !traced {
		return provenance.Stamp(head)
	}
	var digits [traceDigits]byte
	hex.Encode(digits[:], []byte(u.take(traceDigits/2)))
	return provenance.Stamp(head + string(digits[:]))
}
