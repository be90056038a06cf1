package machine

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file decodes the entries of a log with little garbage. It leaves every entry that this build would have written
// differently to package proto.

// entryCommand is the tag of the commands of an entry.
const entryCommand = 3<<3 | text

// maxReused bounds the steps whose messages a decoder keeps for the next entry.
const maxReused = 1024

// EntryDecoder decodes the entries of one machine, one after another. Most commands in a log are steps, for which it uses the
// messages of earlier entries again.
type EntryDecoder struct {
	entry statev1.Entry
	steps []stepMessages
	names names
}

// Decode decodes an entry. It returns nil for an entry that is not exactly as this build would have written it: the caller
// must find out with the generated code whether the entry is valid. The entry and its
// messages are valid until the next call; their strings stay valid.
func (d *EntryDecoder) Decode(data []byte) *statev1.Entry {
	clear(d.entry.Commands)
	d.entry.FeatureLevel, d.entry.TimeUnixNano, d.entry.Commands = 0, 0, d.entry.Commands[:0]
	if d.steps = d.steps[:0]; cap(d.steps) > 2*maxReused { // append leaves room
		d.steps, d.entry.Commands = nil, nil
	}
	f := wireFields{Data: data, Repeated: entryCommand}
	for f.Next() {
		switch f.Tag {
		case 1<<3 | wireNumber:
			d.entry.FeatureLevel = uint32(f.Value)
		case 2<<3 | wireNumber:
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
func (d *EntryDecoder) command(raw []byte) *statev1.Command {
	d.steps = append(d.steps, stepMessages{})
	if m := &d.steps[len(d.steps)-1]; m.decode(raw, &d.names) {
		return &m.command
	}
	d.steps = d.steps[:len(d.steps)-1]
	cmd := &statev1.Command{}
	if !decodeSlowly(raw, cmd) || cmd.GetKind() == nil {
		return nil
	}
	return cmd
}
