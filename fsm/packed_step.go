package fsm

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/codec"
	"github.com/spexio/spex/internal/rules"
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

// Forms of a packed transition. Higher values are numbers.
const (
	transitionSpelled = iota
	// transitionContinues is spelled without its source, which is the target of the step before.
	transitionContinues
	transitionNumbered
)

// Flags of a packed origin; its sequence number lies above them.
const (
	originDeviates = 1 << iota
	originFlagBits = iota
)

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

// packStep packs a step of a history. before is the step before it, or has only a time.
func (p *packer) packStep(b []byte, h *history, st, before *step) []byte {
	verdict := uint64(uint32(st.verdict))
	b = binary.AppendUvarint(b, (verdict&1|uint64(st.kind)<<1|verdict>>1<<9)<<stepFlagBits|
		flagIf(st.eventTime != 0, stepEventTime)|flagIf(st.judgement != nil, stepJudged)|flagIf(st.origin != nil, stepOrigin)|flagIf(st.timedOut, stepTimedOut)|
		flagIf(st.data != "", stepData)|flagIf(st.findings != nil, stepFindings))
	b = p.packTransition(b, st.t, before.t, st.verdict == typesv1.Verdict_VERDICT_OK)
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
		b = p.judgements.pack(b, st.judgement)
	}
	if o := st.origin; o != nil {
		b = binary.AppendUvarint(b, o.GetSeq()<<originFlagBits|flagIf(o.GetDeviates(), originDeviates))
		if o.GetSeq() < h.first { // else the history has its transition
			b = p.packTransition(b, new(transitionOf(o.GetTransition())), nil, false)
		}
	}
	return b
}

// unpackStep reads the next step of a history that has the steps before it.
func (p *packer) unpackStep(u *unpacker, h *history, before *step) step {
	flags := u.uvarint()
	above := flags >> stepFlagBits
	st := step{verdict: typesv1.Verdict(uint32(above&1 | above>>9<<1)), kind: stepKind(above >> 1), timedOut: flags&stepTimedOut != 0}
	st.t, st.time = p.unpackTransition(u, before.t), before.time+u.varint()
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
		st.judgement = p.judgements.unpack(u)
	}
	if flags&stepOrigin != 0 {
		v := u.uvarint()
		st.origin = &typesv1.Origin{Seq: v >> originFlagBits, Deviates: v&originDeviates != 0}
		if seq := st.origin.Seq; seq < h.first {
			st.origin.Transition = transitionProto(*p.unpackTransition(u, nil))
		} else {
			st.origin.Transition = transitionProto(*h.at(seq).t)
		}
	}
	return st
}

// packTransition packs a transition as a number if it can. Deviations get only the first numbers, so that a flood of
// new names leaves the rest to the transitions of models.
func (p *packer) packTransition(b []byte, t, before *model.Transition, inModel bool) []byte {
	room := maxNumbered
	if !inModel {
		room /= 8
	}
	switch n, ok := p.transitions.number(t, room); {
	case ok:
		return binary.AppendUvarint(b, transitionNumbered+n)
	case before != nil && before.To == t.From:
		b = append(b, transitionContinues)
	default:
		b = packText(append(b, transitionSpelled), t.From)
	}
	return packText(packText(b, t.Action), t.To)
}

func (p *packer) unpackTransition(u *unpacker, before *model.Transition) *model.Transition {
	switch form := u.uvarint(); form {
	case transitionSpelled:
		return &model.Transition{From: u.text(), Action: u.text(), To: u.text()}
	case transitionContinues:
		return &model.Transition{From: before.To, Action: u.text(), To: u.text()}
	default:
		return p.transitions.values[form-transitionNumbered]
	}
}

func packMessage(b []byte, m proto.Message) []byte {
	b, _ = codec.Append(binary.AppendUvarint(b, uint64(codec.Size(m))), m) // never fails
	return b
}

func unpackMessage[M codec.Generated](u *unpacker, m M) M {
	_ = m.UnmarshalVT([]byte(u.text())) // never fails: packMessage has encoded it
	return m
}

// maxSharedMessages bounds the messages of a dictionary, which never forgets one.
const maxSharedMessages = 1 << 11

// dictionary lets packed records share equal messages, which are immutable. Once it is full, a record has the encoding
// of a new message in place of a number. Like a numbering, a copy can unpack what was packed before it.
type dictionary[T any, M interface {
	*T
	proto.Message
}] struct {
	values  []M
	numbers map[string]uint64
	// known finds the elements of values without encoding them.
	known map[M]uint64
	buf   []byte
}

func (d *dictionary[T, M]) pack(b []byte, m M) []byte {
	if n, ok := d.known[m]; ok {
		return binary.AppendUvarint(b, n)
	}
	d.buf, _ = proto.MarshalOptions{}.MarshalAppend(d.buf[:0], m) // never fails: every string comes from another message
	n, ok := d.numbers[string(d.buf)]
	if !ok && len(d.values) == maxSharedMessages {
		return packText(append(b, 0), string(d.buf))
	}
	if !ok {
		if d.numbers == nil {
			d.numbers, d.known = map[string]uint64{}, map[M]uint64{}
		}
		d.values = append(d.values, m)
		n = uint64(len(d.values))
		d.numbers[string(d.buf)], d.known[m] = n, n
	}
	return binary.AppendUvarint(b, n)
}

func (d *dictionary[T, M]) unpack(u *unpacker) M {
	if n := u.uvarint(); n > 0 {
		return d.values[n-1]
	}
	m := M(new(T))
	_ = proto.Unmarshal([]byte(u.text()), m) // never fails: pack has encoded it
	return m
}

// packTrail packs where an instance may be, and its violations.
func (p *packer) packTrail(b []byte, t *trail) []byte {
	at, _ := t.at.MarshalBinary() // never fails
	b = binary.AppendUvarint(packText(b, string(at)), t.from<<1|flagIf(t.anywhere, 1))
	b = binary.AppendUvarint(b, uint64(len(t.violations)))
	for _, v := range t.violations {
		b = p.violations.pack(b, v.record)
	}
	return b
}

func (p *packer) unpackTrail(u *unpacker) *trail {
	t := &trail{}
	_ = t.at.UnmarshalBinary([]byte(u.text())) // never fails: packTrail has encoded it
	from := u.uvarint()
	t.from, t.anywhere = from>>1, from&1 != 0
	for range u.uvarint() {
		t.violations = append(t.violations, &violation{record: p.violations.unpack(u)})
	}
	return t
}
