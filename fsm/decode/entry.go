// Package decode decodes frequent messages of logs and snapshots directly from their bytes, without reflection. It leaves
// every message that this build would have written differently to the generated code.
package decode

import (
	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/unknown"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Tags of fields in the encoding: number and wire type.
const (
	entryCommand = 3<<3 | uint64(protowire.BytesType)
	commandStep  = 21<<3 | uint64(protowire.BytesType)
	stepBehind   = 210<<3 | uint64(protowire.BytesType)
)

const (
	// maxReused bounds the steps whose messages a decoder keeps for the next entry.
	maxReused = 256
	// maxNames is how many strings a decoder remembers, and maxNameBytes how long these may be.
	maxNames     = 512
	maxNameBytes = 256
)

// Decoder decodes the entries of one machine, one after another. Most commands in a log are steps. A decoder decodes them
// directly, and without new messages. It leaves every other command to the generated code, and also the steps with rare
// fields.
type Decoder struct {
	entry statev1.Entry
	steps []stepMessages
	// names has strings of earlier entries, each at the place that its hash determines.
	names [maxNames]string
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
			m.command.Principal, ok = d.name(f.Bytes)
		case commandStep:
			found, ok = true, d.stepBody(f.Bytes, m)
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	return found && !f.Bad
}

func (d *Decoder) stepBody(raw []byte, m *stepMessages) (ok bool) {
	f := Fields{Data: raw}
	for f.Next() {
		ok = true
		switch f.Tag {
		case Bytes1:
			m.step.Key, ok = &m.key, d.key(f.Bytes, &m.key)
		case Bytes2:
			m.step.Action, ok = d.name(f.Bytes)
		case Bytes3:
			m.step.ToState, ok = d.name(f.Bytes)
		case 4<<3 | uint64(protowire.BytesType):
			m.step.RequestId, ok = Text(f.Bytes) // no other request has the same
		case 5<<3 | Number:
			m.step.ExpectedSeq = f.Value
		case 6<<3 | Number:
			m.step.EventTime = int64(f.Value)
		case 7<<3 | Number:
			m.step.Incarnation = f.Value
		case 230<<3 | Number:
			m.step.BehindHash = f.Value
		case stepBehind:
			m.step.Behind, ok = Text(f.Bytes)
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	return !f.Bad
}

func (d *Decoder) key(raw []byte, key *statev1.Key) (ok bool) {
	f := Fields{Data: raw}
	for f.Next() {
		switch f.Tag {
		case Bytes1:
			key.Namespace, ok = d.name(f.Bytes)
		case Bytes2:
			key.Id, ok = d.name(f.Bytes)
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	return !f.Bad
}

// name returns the bytes as a string, which it shares with earlier entries if it remembers the string. It returns
// false if the bytes are not valid in a message.
func (d *Decoder) name(raw []byte) (string, bool) {
	place := &d.names[xxhash.Sum64(raw)%maxNames]
	if *place == string(raw) { // the compiler does not allocate this string
		return *place, true
	}
	s, ok := Text(raw)
	if ok && len(s) <= maxNameBytes {
		*place = s
	}
	return s, ok
}
