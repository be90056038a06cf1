package recordstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/codec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// RecordCodec converts records between their open and their packed form. The zero value is ready, for one goroutine.
//
// A packed record is a string of about a quarter of the size of the open record. Unpacking it gives the same record again, and needs only
// the identifier, since it spells out all its names; the store compresses them. A change of this format needs a new version of the store's
// format (StoreFormat). Snapshots of the shard have another format. An order that was begun and paid is packed as:
//
//	flags, specification, incarnation, time of deletion (0)
//	times of creation and last step, state "paid", metadata, the two steps, run state, state of the rules
//	request window
//	positions in sources, and rarely used fields
//
// A tombstone lacks the second line. The flags say which optional parts are there. Most times are differences, and a value that an earlier
// part has is left out, such as the state "unpaid" from which pay leads.
type RecordCodec struct {
	// Names, unless nil, interns the names of specifications, states and actions, so that the unpacked records share these strings.
	Names *NameInterner
	buf   []byte
}

// Pack returns the packed form of a record. It leaves out the identifier, which the store has in the record's key.
func (c *RecordCodec) Pack(r *judge.InstanceRecord) string {
	c.buf = appendPacked(c.buf[:0], r, nil)
	return string(c.buf)
}

// Unpack decodes packed, the packed record of the identifier key. The caller owns the result. The function reader is called only if packed
// is the head of a long record, and returns the reader through which the record will get its segments.
func (c *RecordCodec) Unpack(key machine.Key, packed string, reader func() SegmentReader) (_ *judge.InstanceRecord, err error) {
	defer CatchMalformed(&err, "the record of an instance")
	d := RecordDecoder{Data: packed}
	flags := d.take(1)[0]
	if flags&packedLive == 0 {
		r := &judge.InstanceRecord{Key: key, Spec: c.Names.spec(d.spec()), Incarnation: d.uvarint(), DeletedAt: d.varint()}
		d.window(r, flags)
		unpackTail(&d, r, flags)
		return r, nil
	}
	r, in := judge.NewInstance()
	r.Key, r.Spec, r.Incarnation, r.DeletedAt = key, c.Names.spec(d.spec()), d.uvarint(), d.varint()
	in.Spec, in.Incarnation, in.OffModel = r.Spec, r.Incarnation, flags&packedOffModel != 0
	in.ID = key.ID
	in.CreatedAt = d.varint()
	d.varint() // the time of the last step
	in.State, in.Awaiting, in.TimedOut = d.text(), uint32(d.uvarint()), d.uvarint()
	if flags&packedInit == 0 {
		in.InitRequest, in.InitHash = d.text(), d.fixed64()
	}
	meta := c.buf[:0]
	for range d.count() {
		meta = rules.AppendField(meta, d.text(), d.text())
	}
	in.Meta, c.buf = rules.Data(meta), meta
	in.History.First = d.uvarint()
	var o *segmentDirectory
	if in.History.First == directoryFollows {
		o = d.directory()
		in.History.First = d.uvarint()
	}
	c.unpackHistory(&d, &in.History, in.CreatedAt)
	n := in.History.Len()
	if flags&packedRunState != 0 {
		in.Run = unpackRunState(&d)
	}
	if flags&packedRules != 0 {
		in.Rules = unpackMessage(&d, &statev1.RuleState{})
	}
	in.Worst = d.text()
	in.Seq = in.History.First + uint64(n) - 1
	if n > 0 && in.History.At(in.Seq).T.To == in.State {
		in.State = in.History.At(in.Seq).T.To // an equal string, which does not keep the packed record in memory
	}
	d.window(r, flags)
	unpackTail(&d, r, flags)
	if flags&packedInit != 0 && r.Window.Len() > 0 {
		first := r.Window.At(0)
		in.InitRequest, in.InitHash = first.ID, first.Hash
	}
	if o != nil {
		o.join(r, reader())
	}
	return r, nil
}

// The flags in the first byte of a packed record.
const (
	// packedLive is set in a packed record that has an instance, and packedOffModel if that instance has taken a deviating step.
	packedLive = 1 << iota
	packedOffModel
	// packedInit is set in a packed record if the oldest request in its request window is the one that began the instance. The instance's
	// own copy of that request's id and hash is then left out.
	packedInit
	// packedRunState is set if a packed record has the state of its instance's run: where in the specification the instance may be.
	// packedRules is set if it has a rule state.
	packedRunState
	// packedExtra is set if a packed record ends with a protobuf message of rarely used fields. These are the held steps that could not be
	// applied, missing steps, the versions before migrations, the state in which the instance was pruned, the keys of source rows that it
	// has seen, its deviations, the relay rounds that delivered its steps, and its state for ordering late steps.
	packedExtra
	packedRules
	// packedAhead is set if the request window of a packed record has hashes of forgotten request ids that came from clients with fast
	// clocks (requests.Ahead).
	packedAhead
	// packedObserved is set if a packed record has a part with its positions in sources, and with whether its instance was adopted.
	packedObserved
)

// appendPacked appends the packed form of the record r to b. o is nil for a whole record. For a long one it describes the segments, and the
// result is the head.
func appendPacked(b []byte, r *judge.InstanceRecord, o *segmentDirectory) []byte {
	in := r.Live
	extras := len(r.Lost) + len(r.EarlierVersions) + len(r.PrunedIn) + len(r.DeletedIn) + len(*r.MissingSteps())
	flags, first := byte(judge.FlagIf(extras > 0, packedExtra)|
		judge.FlagIf(len(r.Window.Ahead()) > 0, packedAhead)), &requests.Request{}
	if r.Window.Len() > 0 {
		first = r.Window.At(0)
	}
	var order *statev1.OrderRecord
	if in != nil {
		order = in.StepReorderingState.Record()
		flags |= packedLive | byte(judge.FlagIf(in.Run != nil, packedRunState)|judge.FlagIf(in.Rules != nil, packedRules)|
			judge.FlagIf(in.Rows.Record != nil || order != nil || in.Deviations != nil, packedExtra))
		flags |= byte(judge.FlagIf(in.Rounds != "", packedExtra))
		if in.OffModel {
			flags |= packedOffModel
		}
		if first.ID == in.InitRequest && first.Hash == in.InitHash {
			flags |= packedInit
		}
	}
	flags |= byte(judge.FlagIf(r.Positions != nil || in != nil && in.Adopted, packedObserved))
	b = append(b, flags)
	b = packSpec(b, r.Spec)
	b = binary.AppendUvarint(b, r.Incarnation)
	b = binary.AppendVarint(b, r.DeletedAt)
	if in != nil {
		b = packInstance(b, in, flags, o)
	}
	b = packWindow(b, r)
	if flags&packedObserved != 0 {
		b = packObserved(b, r, lastChangeTime(r))
	}
	if flags&packedExtra != 0 {
		rest := &statev1.InstanceRecord{Lost: r.Lost, Earlier: r.EarlierVersions, State: r.PrunedIn, Order: order, Missing: *r.MissingSteps()}
		rest.DeletedIn = r.DeletedIn
		if in != nil {
			rest.Rows = in.Rows.Record
			rest.Involved = in.Deviations
			rest.Rounds = []byte(in.Rounds)
		}
		b, _ = codec.Append(b, rest) // never fails
	}
	return b
}

// packInstance appends the part of a packed record that only an instance has. flags says which parts the packed record has. o describes the
// segments if the record is the head of a long one, and is nil otherwise.
func packInstance(b []byte, in *judge.Instance, flags byte, o *segmentDirectory) []byte {
	b = binary.AppendVarint(b, in.CreatedAt)
	b = binary.AppendVarint(b, in.UpdatedAt()-in.CreatedAt)
	b = packText(b, in.State)
	b = binary.AppendUvarint(b, uint64(in.Awaiting))
	b = binary.AppendUvarint(b, in.TimedOut)
	if flags&packedInit == 0 {
		b = binary.BigEndian.AppendUint64(packText(b, in.InitRequest), in.InitHash)
	}
	b = binary.AppendUvarint(b, uint64(in.Meta.Len()))
	for key, value := range in.Meta.All() {
		b = packText(packText(b, key), value)
	}
	if o != nil {
		b = packDirectory(b, o)
	}
	b = binary.AppendUvarint(b, in.History.First)
	b = packHistory(b, &in.History, in.CreatedAt)
	if in.Run != nil {
		b = packRunState(b, in.Run)
	}
	if in.Rules != nil {
		b = packMessage(b, in.Rules)
	}
	return packText(b, in.Worst)
}

// packWindow appends the request window of a record.
func packWindow(b []byte, r *judge.InstanceRecord) []byte {
	if ahead := r.Window.Ahead(); len(ahead) > 0 {
		b = binary.AppendUvarint(b, uint64(len(ahead)))
		for _, a := range ahead {
			b = binary.BigEndian.AppendUint64(binary.AppendVarint(b, a.Time), a.Hash)
		}
	}
	b = binary.AppendVarint(b, r.Window.EvictedThrough)
	return packRequests(b, r.Window.List(), r)
}

// The first byte of a packed request has its kind (requests.Kind) and these flags.
const (
	// PackedKind masks the request's kind (requests.Kind) in the first byte of a packed request. If all its bits are set, the kind did not
	// fit, and follows in a byte of its own.
	PackedKind = 1<<3 - 1
	// packedUUID is set in a packed request whose id is a UUID in the usual form, which is packed as 16 bytes.
	packedUUID = 1 << 3
	// packedStep is set in a packed request if the step that it stored is in the history, with the same time, state and verdict. The packed
	// request then leaves these out.
	packedStep = 1 << 4
	// packedBroken is set in a packed request whose step broke a rule.
	packedBroken = 1 << 5
	// packedEffect is set in a packed request that did more or less than store an ordinary step, such as adopt the instance. A byte with
	// that effect (typesv1.Effect) follows.
	packedEffect = 1 << 6
	// packedAfterForbidden is set in a packed request that also stored an implied step before its own, if that step is forbidden.
	packedAfterForbidden = 1 << 7
)

// packRequests appends the number of the requests in list, a part or all of a request window, and then the requests. It leaves out the
// values that can be rebuilt from the steps in the history of the record r.
func packRequests(b []byte, list *segments.List[requests.Request], r *judge.InstanceRecord) []byte {
	b = binary.AppendUvarint(b, uint64(list.Len()))
	before := requests.Request{Index: r.Incarnation}
	for i := range list.Len() {
		e := list.At(i)
		var id [16]byte
		flags := byte(min(e.Kind, PackedKind)) |
			byte(judge.FlagIf(e.Broken, packedBroken)|judge.FlagIf(e.Effect != 0, packedEffect)|
				judge.FlagIf(e.AfterForbidden, packedAfterForbidden))
		if requests.ParseUUID(&id, e.ID) {
			flags |= packedUUID
		}
		if known, ok := RequestFromHistory(r.Live, e.Kind, e.Seq); ok && known.SameStep(e) {
			flags |= packedStep
		}
		if b = append(b, flags); e.Kind >= PackedKind {
			b = append(b, byte(e.Kind))
		}
		if e.Effect != 0 {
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
			b = binary.AppendVarint(b, int64(e.Incarnation-r.Incarnation))
			b = binary.AppendUvarint(b, uint64(uint32(e.Verdict)))
			b = packText(b, e.From)
		}
		before = *e
	}
	return b
}

// RequestFromHistory rebuilds, from the history of the instance in, what a request window keeps of the request that stored the step seq.
// The result lacks the request's id, hash, log index and flags. ok is false if the instance is nil or lacks that step, or if kind is
// neither requests.Init nor requests.Step.
func RequestFromHistory(in *judge.Instance, kind requests.Kind, seq uint64) (e requests.Request, ok bool) {
	if in == nil || !in.History.Has(seq) || kind != requests.Init && kind != requests.Step {
		return requests.Request{}, false
	}
	st := in.History.At(seq)
	e = requests.Request{At: st.Time, Kind: kind, Incarnation: in.Incarnation, Seq: seq, From: st.T.From, Verdict: st.Verdict}
	if kind == requests.Init {
		e.From = st.T.To
	}
	return e, true
}

// The flags of a packed position in a source. packedGlobal is set if the position is global. packedRead is set if an event time follows,
// and a message that says how the source was read, such as which ranges were skipped (statev1.ReadRecord).
const (
	packedGlobal = 1 << iota
	packedRead
)

// packObserved appends a record's positions in its sources, and whether its instance was adopted. The times at which the positions were
// reached are packed as differences from the parameter since.
func packObserved(b []byte, r *judge.InstanceRecord, since int64) []byte {
	b = binary.AppendUvarint(b, uint64(len(r.Positions.All()))<<1|judge.FlagIf(r.Live != nil && r.Live.Adopted, 1))
	for _, at := range r.Positions.All() {
		b = packText(packText(append(b, byte(judge.FlagIf(at.Global, packedGlobal)|judge.FlagIf(at.Read != nil, packedRead))), at.Source), at.Spec)
		b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, at.Major), at.Minor), at.Time-since)
		if at.Read != nil {
			b = packMessage(binary.AppendVarint(b, at.EventTime), at.Read)
		}
	}
	return b
}

// lastChangeTime returns the time of the last step of a record, or of its deletion.
func lastChangeTime(r *judge.InstanceRecord) int64 {
	if r.Live != nil {
		return r.Live.UpdatedAt()
	}
	return r.DeletedAt
}

// packText appends a string, preceded by its length.
func packText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func packSpec(b []byte, key machine.SpecKey) []byte {
	return binary.AppendUvarint(packText(packText(b, key.Namespace), key.Name), key.Version)
}

// PeekInstance returns the state of the instance in a packed record, and the times of its creation and last step, without unpacking the
// rest. The record must have an instance. The caller defers CatchMalformed.
func PeekInstance(packed string) (state string, createdAt, updatedAt int64) {
	d := RecordDecoder{Data: packed}
	return d.readThroughState()
}

// peekMeta returns the value of a key in the metadata of a packed record, without unpacking the rest. The record must have an instance.
func peekMeta(packed, key string) (value string, present bool) {
	d := RecordDecoder{Data: packed}
	d.readThroughState()
	d.uvarint() // Instance.Awaiting
	d.uvarint() // Instance.TimedOut
	if packed[0]&packedInit == 0 {
		d.text()
		d.fixed64()
	}
	for range d.count() {
		name, text := d.text(), d.text()
		if name == key {
			value, present = text, true
		}
	}
	return value, present
}

// peekIncarnation returns the incarnation of the instance in a packed record, 0 for a tombstone or no record.
func peekIncarnation(packed string) (_ uint64, err error) {
	defer CatchMalformed(&err, "the record of an instance")
	if packed == "" || packed[0]&packedLive == 0 {
		return 0, nil
	}
	d := RecordDecoder{Data: packed[1:]}
	d.spec()
	return d.uvarint(), nil
}

// readThroughState reads a packed record with an instance from its beginning up to and including its state.
func (d *RecordDecoder) readThroughState() (state string, createdAt, updatedAt int64) {
	d.take(1)
	d.spec()
	d.uvarint()
	d.varint()
	createdAt = d.varint()
	updatedAt = createdAt + d.varint()
	return d.text(), createdAt, updatedAt
}

// RecordDecoder reads packed values from the front of Data, which has the bytes that are left. The strings that it returns share the memory
// of Data. It panics at malformed bytes, so its callers defer CatchMalformed.
type RecordDecoder struct{ Data string }

func (d *RecordDecoder) take(n int) string {
	wellFormed(uint(n) <= uint(len(d.Data)))
	s := d.Data[:n]
	d.Data = d.Data[n:]
	return s
}

func (d *RecordDecoder) uvarint() (v uint64) {
	for i := 0; ; i++ {
		wellFormed(i < len(d.Data))
		c := d.Data[i]
		v |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			d.Data = d.Data[i+1:]
			return v
		}
	}
}

func (d *RecordDecoder) varint() int64 {
	v := d.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

func (d *RecordDecoder) fixed64() (v uint64) {
	for _, c := range []byte(d.take(8)) {
		v = v<<8 | uint64(c)
	}
	return v
}

func (d *RecordDecoder) text() string { return d.take(int(d.uvarint())) }

func (d *RecordDecoder) spec() machine.SpecKey {
	return machine.SpecKey{Namespace: d.text(), Name: d.text(), Version: d.uvarint()}
}

// count reads the length of a packed list. Each element takes at least a byte, so a length beyond the remaining bytes is malformed.
func (d *RecordDecoder) count() int {
	n := d.uvarint()
	wellFormed(n <= uint64(len(d.Data)))
	return int(n)
}

// window reads the request window into r, whose history must be unpacked already. flags says which parts the packed record has.
func (d *RecordDecoder) window(r *judge.InstanceRecord, flags byte) {
	if flags&packedAhead != 0 {
		ahead := make([]requests.Ahead, d.count())
		for i := range ahead {
			ahead[i] = requests.Ahead{Time: d.varint(), Hash: d.fixed64()}
		}
		r.Window.SetAhead(ahead)
	}
	r.Window.EvictedThrough = d.varint()
	n := d.count()
	if n == 0 {
		return
	}
	r.Window.Grow(n + 1)
	d.requests(n, r, r.Window.Push)
}

// requests reads n packed requests of the request window of the record r, and passes each to add. The caller has read n before them.
func (d *RecordDecoder) requests(n int, r *judge.InstanceRecord, add func(requests.Request)) {
	var ids strings.Builder // one allocation for all ids
	ids.Grow(36 * n)
	var text [36]byte
	before := requests.Request{Index: r.Incarnation}
	for range n {
		flags := d.take(1)[0]
		kind := requests.Kind(flags & PackedKind)
		if kind == PackedKind {
			kind = requests.Kind(d.take(1)[0])
		}
		var effect judge.ObservationEffect
		if flags&packedEffect != 0 {
			effect = d.take(1)[0]
		}
		var id string
		if flags&packedUUID != 0 {
			start := ids.Len()
			ids.Write(requests.AppendUUID(text[:0], d.take(16)))
			id = ids.String()[start:]
		} else {
			id = d.text()
		}
		hash, seq, index := d.fixed64(), before.Seq+uint64(d.varint()), before.Index+uint64(d.varint())
		var e requests.Request
		if flags&packedStep != 0 {
			e, _ = RequestFromHistory(r.Live, kind, seq)
		} else {
			e = requests.Request{
				Kind:        kind,
				Seq:         seq,
				At:          before.At + d.varint(),
				Incarnation: r.Incarnation + uint64(d.varint()),
				Verdict:     typesv1.Verdict(uint32(d.uvarint())),
				From:        d.text(),
			}
		}
		e.ID, e.Hash, e.Index, e.Broken = id, hash, index, flags&packedBroken != 0
		e.Effect, e.AfterForbidden = effect, flags&packedAfterForbidden != 0
		add(e)
		before = e
	}
}

// unpackTail reads the optional parts that end a packed record: the positions in sources, and the message of rarely used fields.
func unpackTail(d *RecordDecoder, r *judge.InstanceRecord, flags byte) {
	if flags&packedObserved != 0 {
		unpackObserved(d, r, lastChangeTime(r))
	}
	if flags&packedExtra != 0 {
		rest := &statev1.InstanceRecord{}
		_ = rest.UnmarshalVT([]byte(d.Data)) // never fails: appendPacked has encoded it
		r.Lost, r.PrunedIn, r.DeletedIn = rest.GetLost(), rest.GetState(), rest.GetDeletedIn()
		*r.MissingSteps() = rest.GetMissing()
		if r.SetEarlierVersions(rest.GetEarlier()); r.Live != nil {
			r.Live.Rows.Record, r.Live.StepReorderingState = rest.GetRows(), RestoreOrderState(rest.GetOrder())
			r.Live.Deviations = rest.GetInvolved()
			r.Live.Rounds = missingstep.RoundLog(rest.GetRounds())
		}
	}
}

// RestoreOrderState converts r, which may be nil, from the stored form to what an instance keeps to put late steps in order, such as its
// saved states and possible deviations.
func RestoreOrderState(r *statev1.OrderRecord) judge.StepReorderingState {
	return judge.StepReorderingState{
		Behind: r.GetBehind(), OrderUnknown: r.GetUnknown(), Saved: r.GetSaved(), Possible: r.GetPossible(), ExactSince: r.GetExactSince(),
		Credit: judge.SearchCredit{FullAt: r.GetSearchesPaidAt(), DueInPause: r.GetSearchesInPause()},
	}
}

// unpackObserved reads a record's positions in its sources into r, and whether its instance was adopted. The packed times are differences
// from the parameter since.
func unpackObserved(d *RecordDecoder, r *judge.InstanceRecord, since int64) {
	count := d.uvarint()
	if count&1 != 0 {
		wellFormed(r.Live != nil)
		r.Live.Adopted = true
	}
	for range count >> 1 {
		flags := d.uvarint()
		// Copy the names of the source and the specification. The shard may keep them for good, with the highest position that it has read
		// of the source, and they would keep the whole packed record in memory.
		at := positions.SourcePosition{
			Global:        flags&packedGlobal != 0,
			SourceSpecKey: positions.SourceSpecKey{Source: strings.Clone(d.text()), Spec: strings.Clone(d.text())},
		}
		at.Major, at.Minor, at.Time = d.uvarint(), d.uvarint(), since+d.varint()
		if flags&packedRead != 0 {
			at.EventTime, at.Read = d.varint(), unpackMessage(d, &statev1.ReadRecord{})
		}
		r.Positions = positions.Append(r.Positions.All(), at)
	}
}

// ErrMalformed says that stored bytes cannot be decoded. Decoders panic with it, and a deferred CatchMalformed turns that into an error.
var ErrMalformed = errors.New("the stored bytes are malformed")

// wellFormed asserts a condition on stored bytes that are being decoded. It panics with ErrMalformed if ok is false.
func wellFormed(ok bool) {
	if !ok {
		panic(ErrMalformed)
	}
}

// CatchMalformed is deferred by a function that decodes stored bytes. It turns a panic with ErrMalformed into an error in *err, and the
// parameter what names the data in its message. Such an error counts as damage: the node deletes the replica and rebuilds it. Any other
// panic is a bug, and continues.
func CatchMalformed(err *error, what string) {
	switch p := recover(); p {
	case nil:
	case ErrMalformed:
		*err = fmt.Errorf("%s: %w", what, ErrMalformed)
	default:
		panic(p)
	}
}

// NameInterner interns the keys of specifications and the transitions of unpacked records. Otherwise their strings would be parts of the
// packed record, and every report that has one would keep that record in memory. A nil *NameInterner interns nothing.
type NameInterner struct {
	specs       map[machine.SpecKey]machine.SpecKey
	transitions map[model.Transition]*model.Transition
}

// maxNames is the most specification keys, and the most transitions, that a NameInterner holds. It empties a map that is full, so that its
// memory stays bounded.
const maxNames = 4096

func (n *NameInterner) spec(key machine.SpecKey) machine.SpecKey {
	if n == nil {
		return key
	}
	known, ok := n.specs[key]
	if !ok {
		if len(n.specs)%maxNames == 0 {
			n.specs = map[machine.SpecKey]machine.SpecKey{}
		}
		known = machine.SpecKey{Namespace: strings.Clone(key.Namespace), Name: strings.Clone(key.Name), Version: key.Version}
		n.specs[known] = known
	}
	return known
}

func (n *NameInterner) transition(t model.Transition) *model.Transition {
	if n == nil {
		return new(t)
	}
	known := n.transitions[t]
	if known == nil {
		if len(n.transitions)%maxNames == 0 {
			n.transitions = map[model.Transition]*model.Transition{}
		}
		known = &model.Transition{From: strings.Clone(t.From), Action: strings.Clone(t.Action), To: strings.Clone(t.To)}
		n.transitions[*known] = known
	}
	return known
}
