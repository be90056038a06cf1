package machine

import (
	"bytes"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file decodes the commands with steps by hand. Each function reports whether its message is valid and has only the fields that
// the function names. Any other command takes the slow way, so a new field is never lost.

// text is the wire type of strings and messages, and fixed32 that of numbers with four bytes.
const (
	text    = uint64(protowire.BytesType)
	fixed32 = uint64(protowire.Fixed32Type)
)

// stepMessages has the usual messages of a command with a step.
type stepMessages struct {
	command          statev1.Command
	kind             statev1.Command_Step
	step             statev1.Step
	key              statev1.Key
	observation      statev1.Observation
	position, behind typesv1.Position
	reading          typesv1.Reading
}

// names has strings that many steps share, by their hashes: actions, states, namespaces and the like.
type names [512]string

// of is Text without a new string for a name that it has seen.
func (n *names) of(raw []byte) (string, bool) {
	known := &n[xxhash.Sum64(raw)%uint64(len(n))]
	if *known != string(raw) {
		if !utf8.Valid(raw) {
			return "", false
		}
		*known = string(raw)
	}
	return *known, true
}

// ofStamp is Text for a provenance.Stamp. Without its last two fields, the transaction and the trace, many steps share it.
func (n *names) ofStamp(raw []byte) (string, bool) {
	if bytes.HasSuffix(raw, []byte{0, 0}) {
		return n.of(raw)
	}
	return wireText(raw)
}

func (m *stepMessages) decode(raw []byte, names *names) bool {
	f, ok := wireFields{Data: raw}, true
	for ok && f.Next() {
		switch f.Tag {
		case wireBytes1:
			m.command.Principal, ok = names.of(f.Bytes)
		case 2<<3 | wireNumber:
			m.command.Link = f.Value
		case 3<<3 | wireNumber:
			m.command.NeedsLink = f.Value
		case 21<<3 | text:
			m.kind.Step, m.command.Kind = &m.step, &m.kind
			ok = m.decodeStep(f.Bytes, names)
		default:
			return false
		}
	}
	return ok && !f.Bad && m.key.Id != ""
}

// decodeStep leaves out the field after: the shard may hold a step that has it, and keeps its message then.
func (m *stepMessages) decodeStep(raw []byte, names *names) bool {
	const specs = 200<<3 | text
	s, f, ok := &m.step, wireFields{Data: raw, Repeated: specs}, true
	for ok && f.Next() {
		switch f.Tag {
		case wireBytes1:
			s.Key, ok = &m.key, decodeKey(f.Bytes, &m.key, names)
		case wireBytes2:
			s.Action, ok = names.of(f.Bytes)
		case wireBytes3:
			s.ToState, ok = names.of(f.Bytes)
		case 4<<3 | text:
			s.RequestId, ok = wireText(f.Bytes)
		case 5<<3 | wireNumber:
			s.ExpectedSeq = f.Value
		case 6<<3 | wireNumber:
			s.EventTime = int64(f.Value)
		case 7<<3 | wireNumber:
			s.Incarnation = f.Value
		case specs:
			s.Specs = append(s.Specs, "")
			s.Specs[len(s.Specs)-1], ok = names.of(f.Bytes)
		case 210<<3 | text:
			s.Behind, ok = wireText(f.Bytes)
		case 230<<3 | wireNumber:
			s.BehindHash = f.Value
		case 500<<3 | text:
			s.Data, ok = wireText(f.Bytes)
		case 501<<3 | wireNumber:
			s.QuietUntil = int64(f.Value)
		case 502<<3 | wireNumber:
			s.DoubtMillis = uint32(f.Value)
		case 1000<<3 | text:
			s.Stamp, ok = names.ofStamp(f.Bytes)
		case 1100<<3 | wireNumber:
			s.Version = new(f.Value)
		case 1450<<3 | text:
			ok = s.ExportRow == nil // package proto merges two
			s.ExportRow = &typesv1.ExportRow{}
			ok = ok && decodeSlowly(f.Bytes, s.ExportRow)
		case 600<<3 | text:
			s.Observation, ok = &m.observation, m.decodeObservation(f.Bytes, names)
		default:
			return false
		}
	}
	return ok && !f.Bad
}

func decodeKey(raw []byte, k *statev1.Key, names *names) bool {
	f, ok := wireFields{Data: raw}, true
	for ok && f.Next() {
		switch f.Tag {
		case wireBytes1:
			k.Namespace, ok = names.of(f.Bytes)
		case wireBytes2:
			k.Id, ok = wireText(f.Bytes)
		default:
			return false
		}
	}
	return ok && !f.Bad
}

func (m *stepMessages) decodeObservation(raw []byte, names *names) bool {
	const links = 14<<3 | text
	o, f, ok := &m.observation, wireFields{Data: raw, Repeated: links}, true
	for ok && f.Next() {
		switch f.Tag {
		case 1<<3 | wireNumber:
			o.Mode, ok = statev1.Observation_Mode(f.Value), f.Value <= uint64(statev1.Observation_MODE_FORGET)
		case wireBytes2:
			o.FromState, ok = names.of(f.Bytes)
		case wireBytes3:
			o.Position, ok = &m.position, decodePosition(f.Bytes, &m.position, names)
		case 4<<3 | text:
			o.Behind, ok = &m.behind, decodePosition(f.Bytes, &m.behind, names)
		case 5<<3 | text:
			o.Spec, ok = names.of(f.Bytes)
		case 6<<3 | wireNumber:
			o.SpecVersion = f.Value
		case 8<<3 | text:
			o.Meta, ok = wireText(f.Bytes)
		case 9<<3 | wireNumber:
			o.EventClock = f.Value != 0
		case 11<<3 | text:
			o.Reading, ok = &m.reading, decodeReading(f.Bytes, &m.reading, names)
		case 12<<3 | text:
			o.Past = &statev1.PastPart{}
			ok = decodeSlowly(f.Bytes, o.Past)
		case 13<<3 | text:
			o.Once = &typesv1.Once{}
			ok = decodeSlowly(f.Bytes, o.Once)
		case links:
			o.Links = append(o.Links, "")
			o.Links[len(o.Links)-1], ok = wireText(f.Bytes)
		case 15<<3 | wireNumber:
			o.SourceBehind = f.Value != 0
		case 16<<3 | text:
			o.UndoneBy = &typesv1.CommitLoss{}
			ok = decodeSlowly(f.Bytes, o.UndoneBy)
		default:
			return false
		}
	}
	return ok && !f.Bad
}

func decodePosition(raw []byte, p *typesv1.Position, names *names) bool {
	f, ok := wireFields{Data: raw}, true
	for ok && f.Next() {
		switch f.Tag {
		case wireBytes1:
			p.Source, ok = names.of(f.Bytes)
		case 2<<3 | wireNumber:
			p.Major = f.Value
		case 3<<3 | wireNumber:
			p.Minor = f.Value
		case 4<<3 | wireNumber:
			p.Global = f.Value != 0
		default:
			return false
		}
	}
	return ok && !f.Bad
}

func decodeReading(raw []byte, r *typesv1.Reading, names *names) bool {
	f, ok := wireFields{Data: raw}, true
	for ok && f.Next() {
		switch f.Tag {
		case 1<<3 | wireNumber:
			r.First = f.Value != 0
		case 2<<3 | wireNumber:
			r.Last = f.Value != 0
		case 3<<3 | fixed32:
			r.Mapping = uint32(f.Value)
		case 4<<3 | wireNumber:
			r.SkewMillis = f.Value
		case 5<<3 | wireNumber:
			r.AllowedSkewMillis = f.Value
		case 6<<3 | wireNumber:
			r.Again = int64(f.Value)
		case 7<<3 | wireNumber:
			r.From = f.Value
		case 8<<3 | wireNumber:
			r.Recovered = int64(f.Value)
		case 9<<3 | wireNumber:
			r.SourceTime = f.Value != 0
		case 10<<3 | wireNumber:
			r.Existed = f.Value != 0
		case 11<<3 | text:
			r.EarlierState, ok = names.of(f.Bytes)
		case 12<<3 | fixed32:
			r.Database = uint32(f.Value)
		case 13<<3 | wireNumber:
			r.CommitTime = int64(f.Value)
		case 14<<3 | wireNumber:
			r.RowTime = int64(f.Value)
		case 15<<3 | wireNumber:
			r.RowTimeIsCreation = f.Value != 0
		case 16<<3 | wireNumber:
			r.FallbackTime = int64(f.Value)
		case 17<<3 | wireNumber:
			r.Skipped = f.Value != 0
		case 18<<3 | fixed32:
			r.Outbox = uint32(f.Value)
		case 19<<3 | wireNumber:
			r.Round = f.Value
		case 20<<3 | wireNumber:
			r.OtherSources = typesv1.OtherSources(f.Value)
			ok = f.Value <= uint64(typesv1.OtherSources_OTHER_SOURCES_BEHIND)
		case 21<<3 | wireNumber:
			r.OthersStored = int64(f.Value)
		case 22<<3 | wireNumber:
			r.Deletion = f.Value != 0
		case 23<<3 | text:
			var state string
			state, ok = names.of(f.Bytes)
			r.FinishedIn = append(r.FinishedIn, state)
		case 24<<3 | wireNumber:
			r.WholeHistory = f.Value != 0
		case 25<<3 | wireNumber:
			r.SeveralStreams = f.Value != 0
		case 28<<3 | text:
			ok = r.LogPlace == nil           // package proto merges two
			r.LogPlace = &typesv1.LogPlace{} // a stored step keeps it
			ok = ok && decodeSlowly(f.Bytes, r.LogPlace)
		case 26<<3 | wireNumber:
			r.Unasked = f.Value != 0
		case 27<<3 | text:
			var action string
			action, ok = names.of(f.Bytes)
			r.Loops = append(r.Loops, action)
		default:
			return false
		}
	}
	return ok && !f.Bad
}

// decodeSlowly leaves a message to package proto, and reports whether it is valid and known in full.
func decodeSlowly(raw []byte, m proto.Message) bool {
	return proto.Unmarshal(raw, m) == nil && unknownIn(m.ProtoReflect()) == ""
}
