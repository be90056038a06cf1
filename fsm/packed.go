package fsm

import (
	"encoding/binary"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Most identifiers are idle: nothing has happened to them for a long time. A shard keeps their records as packed
// strings, which take a quarter of the memory and have no pointers for the garbage collector to follow. The packed
// form exists only in memory, and a release may change it: snapshots have their own format.

// maxPacked bounds the steps, and the requests, of a record that can be packed, so that it takes little time to unpack
// one for its next step.
const maxPacked = 32

// packer packs records, and unpacks them. Only the goroutine that calls Apply may pack. A copy of a packer can unpack
// what was packed before the copy, also while the original packs more.
type packer struct {
	specs       numbering[SpecKey]
	transitions numbering[model.Transition]
	streams     numbering[stream]
	judgements  dictionary[typesv1.Judgement, *typesv1.Judgement]
	violations  dictionary[statev1.RunViolationRecord, *statev1.RunViolationRecord]
	buf         []byte
}

// maxNumbered bounds the values of a numbering, since a numbering never forgets a value.
const maxNumbered = 1 << 14

// numbering gives values small numbers.
type numbering[T comparable] struct {
	values  []*T
	numbers map[T]int
}

// number returns the number of a value. ok is false if the value is new, and room values have numbers already.
func (n *numbering[T]) number(v *T, room int) (number uint64, ok bool) {
	i, ok := n.numbers[*v]
	if !ok && len(n.values) < room {
		if n.numbers == nil {
			n.numbers = map[T]int{}
		}
		i, ok = len(n.values), true
		value := *v
		n.numbers[value], n.values = i, append(n.values, &value)
	}
	return uint64(i), ok
}

// Flags of a packed record.
const (
	packedLive = 1 << iota
	packedOffModel
	// packedInit is set when the first request of the window began the live incarnation.
	packedInit
	packedTrail
	// packedRare is set for a record with lost steps or earlier versions.
	packedRare
	packedRules
	packedOverdue
	// packedObserved is set for a record with positions or an adopted instance.
	packedObserved
)

// Flags of a packed request, beside its kind.
const (
	packedKind = 1<<3 - 1
	// packedUUID is set when the id is a UUID in the usual form.
	packedUUID = 1 << 3
	// packedStep is set when the history has the step of the request, with the same values.
	packedStep   = 1 << 4
	packedBroken = 1 << 5
	// packedEffect is set when a byte with the effect follows.
	packedEffect         = 1 << 6
	packedAfterForbidden = 1 << 7
)

// pack returns the packed form of a record without its key. ok is false for a record that must stay as it is: a long
// one, for example.
func (p *packer) pack(r *record) (packed string, ok bool) {
	in := r.live
	if r.window.Len() > maxPacked || in != nil && in.history.len() > maxPacked {
		return "", false
	}
	spec, ok := p.specs.number(&r.spec, maxNumbered)
	if !ok {
		return "", false
	}
	flags, first := byte(flagIf(len(r.lost)+len(r.earlier) > 0, packedRare)), &requests.Request{}
	if r.window.Len() > 0 {
		first = r.window.At(0)
	}
	if in != nil {
		flags |= packedLive | byte(flagIf(in.trail != nil, packedTrail)|flagIf(in.rules != nil, packedRules)|flagIf(in.overdue(), packedOverdue))
		if in.offModel {
			flags |= packedOffModel
		}
		if first.ID == in.initRequest && first.Hash == in.initHash {
			flags |= packedInit
		}
	}
	flags |= byte(flagIf(r.positions != nil || in != nil && in.adopted, packedObserved))
	b := append(p.buf[:0], flags)
	b = binary.AppendUvarint(b, spec)
	b = binary.AppendUvarint(b, r.incarnation)
	b = binary.AppendVarint(b, r.deletedAt)
	if in != nil {
		b = p.packInstance(b, in, flags)
	}
	if b, ok = packWindow(b, r); !ok {
		return "", false
	}
	if flags&packedObserved != 0 {
		b = p.packObserved(b, r, r.lastChange())
	}
	if flags&packedRare != 0 {
		b, _ = proto.MarshalOptions{}.MarshalAppend(b, &statev1.InstanceRecord{Lost: r.lost, Earlier: r.earlier}) // never fails
	}
	p.buf = b
	return string(b), true
}

func (p *packer) packInstance(b []byte, in *instance, flags byte) []byte {
	b = binary.AppendVarint(b, in.createdAt)
	b = binary.AppendVarint(b, in.updatedAt()-in.createdAt)
	b = packText(b, in.state)
	b = binary.AppendUvarint(b, uint64(in.awaiting))
	b = binary.AppendUvarint(b, in.timedOut)
	if flags&packedInit == 0 {
		b = binary.BigEndian.AppendUint64(packText(b, in.initRequest), in.initHash)
	}
	b = binary.AppendUvarint(b, uint64(len(in.meta)))
	for _, m := range in.meta {
		b = packText(packText(b, m.GetKey()), m.GetValue())
	}
	b = binary.AppendUvarint(b, in.history.first)
	b = binary.AppendUvarint(b, uint64(in.history.len()))
	before := &step{time: in.createdAt}
	for i := range in.history.len() {
		st := in.history.steps.At(i)
		b, before = p.packStep(b, &in.history, st, before), st
	}
	if in.trail != nil {
		b = p.packTrail(b, in.trail)
	}
	if in.rules != nil {
		b = packMessage(b, in.rules)
	}
	return packText(b, in.worst)
}

func packWindow(b []byte, r *record) ([]byte, bool) {
	if len(r.window.Ahead()) > 0 {
		return nil, false // rare, since a window with so few requests has hardly forgotten any
	}
	b = binary.AppendVarint(b, r.window.EvictedThrough)
	b = binary.AppendUvarint(b, uint64(r.window.Len()))
	before := requests.Request{Index: r.incarnation}
	for i := range r.window.Len() {
		e := r.window.At(i)
		if e.Kind > packedKind {
			return nil, false
		}
		var id [16]byte
		flags := byte(e.Kind) | byte(flagIf(e.Broken, packedBroken)|flagIf(e.Effect != 0, packedEffect)|flagIf(e.AfterForbidden, packedAfterForbidden))
		if requests.ParseUUID(&id, e.ID) {
			flags |= packedUUID
		}
		if known, ok := r.live.request(e.Kind, e.Seq); ok && known.SameStep(e) {
			flags |= packedStep
		}
		if b = append(b, flags); e.Effect != 0 {
			b = append(b, e.Effect)
		}
		if flags&packedUUID != 0 {
			b = append(b, id[:]...)
		} else {
			b = packText(b, e.ID)
		}
		b = binary.BigEndian.AppendUint64(b, e.Hash)
		b = binary.AppendVarint(b, int64(e.Seq-before.Seq))
		b = binary.AppendVarint(b, int64(e.Index-before.Index))
		if flags&packedStep == 0 {
			b = binary.AppendVarint(b, e.At-before.At)
			b = binary.AppendVarint(b, int64(e.Incarnation-r.incarnation))
			b = binary.AppendUvarint(b, uint64(uint32(e.Verdict)))
			b = packText(b, e.From)
		}
		before = *e
	}
	return b, true
}

// request returns what the history knows about the request that stored a step: all but the id, the hash and the index.
func (in *instance) request(kind requests.Kind, seq uint64) (e requests.Request, ok bool) {
	if in == nil || !in.history.has(seq) || kind != requests.Init && kind != requests.Step {
		return requests.Request{}, false
	}
	st := in.history.at(seq)
	e = requests.Request{At: st.time, Kind: kind, Incarnation: in.incarnation, Seq: seq, From: st.t.From, Verdict: st.verdict}
	if kind == requests.Init {
		e.From = st.t.To
	}
	return e, true
}

func packText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// unpack returns the record with a key. The caller owns the record.
func (p *packer) unpack(key Key, packed string) *record {
	u := unpacker{data: packed}
	flags := u.take(1)[0]
	if flags&packedLive == 0 {
		r := &record{key: key, spec: *p.specs.values[u.uvarint()], incarnation: u.uvarint(), deletedAt: u.varint()}
		u.window(r)
		p.unpackRest(&u, r, flags)
		return r
	}
	r, in := newInstance()
	r.key, r.spec, r.incarnation, r.deletedAt = key, *p.specs.values[u.uvarint()], u.uvarint(), u.varint()
	in.spec, in.incarnation, in.offModel = r.spec, r.incarnation, flags&packedOffModel != 0
	in.createdAt = u.varint()
	u.varint() // the time of the last step
	in.state, in.awaiting, in.timedOut = u.text(), uint32(u.uvarint()), u.uvarint()
	if flags&packedInit == 0 {
		in.initRequest, in.initHash = u.text(), u.fixed()
	}
	for range u.uvarint() {
		in.meta = append(in.meta, &statev1.MetaEntry{Key: u.text(), Value: u.text()})
	}
	in.history.first = u.uvarint()
	n := int(u.uvarint())
	in.history.steps.Grow(n + 1)
	st := step{time: in.createdAt}
	for range n {
		st = p.unpackStep(&u, &in.history, &st)
		in.history.steps.Append(st)
	}
	if flags&packedTrail != 0 {
		in.trail = p.unpackTrail(&u)
	}
	if flags&packedRules != 0 {
		in.rules = unpackMessage(&u, &statev1.RuleState{})
	}
	in.worst = u.text()
	in.seq = in.history.first + uint64(n) - 1
	if n > 0 && in.history.at(in.seq).t.To == in.state {
		in.state = in.history.at(in.seq).t.To // which does not keep the packed string in memory
	}
	u.window(r)
	p.unpackRest(&u, r, flags)
	if flags&packedInit != 0 && r.window.Len() > 0 {
		first := r.window.At(0)
		in.initRequest, in.initHash = first.ID, first.Hash
	}
	return r
}

// summary has what a search for instances looks at.
type summary struct {
	live, offModel       bool
	overdue              bool
	spec                 SpecKey
	state                string
	createdAt, updatedAt int64
}

// summarize returns the summary of a packed record.
func (p *packer) summarize(packed string) (s summary) {
	u := unpacker{data: packed}
	flags := u.take(1)[0]
	s.live, s.offModel, s.overdue = flags&packedLive != 0, flags&packedOffModel != 0, flags&packedOverdue != 0
	s.spec = *p.specs.values[u.uvarint()]
	if s.live {
		u.uvarint()
		u.varint()
		s.createdAt = u.varint()
		s.updatedAt, s.state = s.createdAt+u.varint(), u.text()
	}
	return s
}

// unpacker reads a packed record. Its strings are parts of the packed one.
type unpacker struct{ data string }

func (u *unpacker) take(n int) string {
	s := u.data[:n]
	u.data = u.data[n:]
	return s
}

func (u *unpacker) uvarint() (v uint64) {
	for i := 0; ; i++ {
		c := u.data[i]
		v |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			u.data = u.data[i+1:]
			return v
		}
	}
}

func (u *unpacker) varint() int64 {
	v := u.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

func (u *unpacker) fixed() (v uint64) {
	for _, c := range []byte(u.take(8)) {
		v = v<<8 | uint64(c)
	}
	return v
}

func (u *unpacker) text() string { return u.take(int(u.uvarint())) }

// window reads the window of a record whose history is complete.
func (u *unpacker) window(r *record) {
	r.window.EvictedThrough = u.varint()
	n := int(u.uvarint())
	if n == 0 {
		return
	}
	r.window.Grow(n + 1)
	var ids strings.Builder // one allocation for all ids
	ids.Grow(36 * n)
	var text [36]byte
	before := requests.Request{Index: r.incarnation}
	for range n {
		flags := u.take(1)[0]
		kind := requests.Kind(flags & packedKind)
		var did effect
		if flags&packedEffect != 0 {
			did = u.take(1)[0]
		}
		var id string
		if flags&packedUUID != 0 {
			start := ids.Len()
			ids.Write(requests.AppendUUID(text[:0], u.take(16)))
			id = ids.String()[start:]
		} else {
			id = u.text()
		}
		hash, seq, index := u.fixed(), before.Seq+uint64(u.varint()), before.Index+uint64(u.varint())
		var e requests.Request
		if flags&packedStep != 0 {
			e, _ = r.live.request(kind, seq)
		} else {
			e = requests.Request{Kind: kind, Seq: seq, At: before.At + u.varint(), Incarnation: r.incarnation + uint64(u.varint()), Verdict: typesv1.Verdict(uint32(u.uvarint())), From: u.text()}
		}
		e.ID, e.Hash, e.Index, e.Broken = id, hash, index, flags&packedBroken != 0
		e.Effect, e.AfterForbidden = did, flags&packedAfterForbidden != 0
		r.window.Push(e)
		before = e
	}
}

// unpackRest reads the positions, the lost steps and the earlier versions, which end a record.
func (p *packer) unpackRest(u *unpacker, r *record, flags byte) {
	if flags&packedObserved != 0 {
		p.unpackObserved(u, r, r.lastChange())
	}
	if flags&packedRare != 0 {
		rest := &statev1.InstanceRecord{}
		_ = proto.Unmarshal([]byte(u.data), rest) // never fails: pack has encoded it
		r.lost = rest.GetLost()
		r.setEarlier(rest.GetEarlier())
	}
}
