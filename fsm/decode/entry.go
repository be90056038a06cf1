// Package decode decodes the entries of a log with little garbage. It leaves every entry that this build would have written
// differently to package proto.
package decode

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/unknown"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Tags of fields in the encoding: number and wire type.
const (
	entryCommand        = 3<<3 | uint64(protowire.BytesType)
	commandStep         = 21<<3 | uint64(protowire.BytesType)
	observationPosition = 3<<3 | uint64(protowire.BytesType)
	observationBehind   = 4<<3 | uint64(protowire.BytesType)
	stepObservation     = 600<<3 | uint64(protowire.BytesType)
)

// maxReused bounds the steps whose messages a decoder keeps for the next entry.
const maxReused = 1024

// Decoder decodes the entries of one machine, one after another. Most commands in a log are steps, for which it uses the
// messages of earlier entries again.
type Decoder struct {
	entry statev1.Entry
	steps []stepMessages
	// principal is that of the last step.
	principal string
}

// stepMessages has all messages of a command with a step.
type stepMessages struct {
	command statev1.Command
	kind    statev1.Command_Step
	step    statev1.Step
	key     statev1.Key
}

// Decode decodes an entry. It returns nil for an entry that is not exactly as this build would have written it: the caller
// must find out with the generated code whether the entry is valid. The entry and its
// messages are valid until the next call; their strings stay valid.
func (d *Decoder) Decode(data []byte) *statev1.Entry {
	clear(d.entry.Commands)
	d.entry.FeatureLevel, d.entry.TimeUnixNano, d.entry.Commands = 0, 0, d.entry.Commands[:0]
	if d.steps = d.steps[:0]; cap(d.steps) > maxReused {
		d.steps, d.entry.Commands = nil, nil
	}
	f := Fields{Data: data, Repeated: entryCommand}
	for f.Next() {
		switch f.Tag {
		case 1<<3 | Number:
			d.entry.FeatureLevel = uint32(f.Value)
		case 2<<3 | Number:
			d.entry.TimeUnixNano = int64(f.Value)
		case entryCommand:
			cmd := d.command(f.Bytes)
			if cmd == nil {
				return nil
			}
			d.entry.Commands = append(d.entry.Commands, cmd)
		default:
			return nil
		}
	}
	if f.Bad {
		return nil
	}
	return &d.entry
}

// command decodes a command. It returns nil if this build does not know the command in full.
func (d *Decoder) command(raw []byte) *statev1.Command {
	d.steps = append(d.steps, stepMessages{})
	if m := &d.steps[len(d.steps)-1]; d.step(raw, m) {
		m.kind.Step, m.command.Kind = &m.step, &m.kind
		return &m.command
	}
	d.steps = d.steps[:len(d.steps)-1]
	cmd := &statev1.Command{}
	if proto.Unmarshal(raw, cmd) != nil || cmd.GetKind() == nil || unknown.In(cmd.ProtoReflect()) != "" {
		return nil
	}
	return cmd
}

// step decodes a command with a step. It returns false for any other command, and for a step that names requests
// which it follows from: the shard may hold such a step, and keeps its message then.
func (d *Decoder) step(raw []byte, m *stepMessages) (ok bool) {
	found := false
	f := Fields{Data: raw}
	for f.Next() {
		switch f.Tag {
		case Bytes1:
			if d.principal != string(f.Bytes) {
				d.principal = string(f.Bytes)
			}
			m.command.Principal, ok = d.principal, utf8.Valid(f.Bytes)
		case commandStep:
			found, ok = true, m.decode(f.Bytes)
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	return found && !f.Bad
}

// decode decodes a step, and reports whether it is a usual one, valid and known in full.
func (m *stepMessages) decode(raw []byte) bool {
	m.step.Key = &m.key
	return allText(raw) && m.step.UnmarshalVT(raw) == nil && len(m.step.After) == 0 &&
		m.key.Id != "" && utf8.ValidString(m.key.Id) && utf8.ValidString(m.key.Namespace) &&
		len(m.step.ProtoReflect().GetUnknown()) == 0 && len(m.key.ProtoReflect().GetUnknown()) == 0 && validObservation(m.step.Observation)
}

// validObservation reports whether an observation, which may be nil, is valid and known in full.
func validObservation(o *statev1.Observation) bool {
	if o == nil {
		return true
	}
	for _, p := range [...]*typesv1.Position{o.Position, o.Behind} {
		if p != nil && len(p.ProtoReflect().GetUnknown()) > 0 {
			return false
		}
	}
	if o.Reading != nil && len(o.Reading.ProtoReflect().GetUnknown()) > 0 {
		return false
	}
	for _, text := range [...]string{o.FromState, o.Spec, o.Refused, o.Meta, o.NoMemory} {
		if !utf8.ValidString(text) {
			return false
		}
	}
	_, known := statev1.Observation_Mode_name[int32(o.Mode)]
	return known && len(o.ProtoReflect().GetUnknown()) == 0
}

// allText reports whether the strings of a step, apart from its observation, are UTF-8, which UnmarshalVT does not check.
func allText(raw []byte) bool {
	f := Fields{Data: raw}
	for f.Next() {
		if f.Tag == stepObservation && !validTags(f.Bytes) || f.Tag != stepObservation && f.Tag&7 != Number && !utf8.Valid(f.Bytes) || f.Tag>>3 > uint64(protowire.MaxValidNumber) {
			return false
		}
		f.Repeated = f.Tag
	}
	return !f.Bad
}

// validTags checks what UnmarshalVT does not check in an observation: the numbers of its fields, and the strings of its positions.
func validTags(raw []byte) bool {
	f := Fields{Data: raw}
	for f.Next() {
		if f.Tag>>3 > uint64(protowire.MaxValidNumber) || (f.Tag == observationPosition || f.Tag == observationBehind) && !allText(f.Bytes) {
			return false
		}
	}
	return !f.Bad
}
