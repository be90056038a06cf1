package frames

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
)

// The fields of every stream message and of every frame.
const (
	fieldFrames protowire.Number = 1
	fieldTag    protowire.Number = 1
)

// fieldDeferrable is that of a Call in spex.v1.
const fieldDeferrable protowire.Number = 15

// lengthBytes is the size of the length of a nested message. The room for it is left before the message is
// written, so it has a fixed size. Protobuf allows such lengths.
const lengthBytes = 4

var errMalformed = errors.New("the message is malformed")

// appendFrame adds a frame to a stream message. The function body appends the message of the frame.
func appendFrame(b []byte, head Frame, body func([]byte) ([]byte, error)) ([]byte, error) {
	before := len(b)
	b, frame := OpenMessage(b, fieldFrames)
	b = protowire.AppendTag(b, fieldTag, protowire.VarintType)
	b = protowire.AppendVarint(b, head.Tag)
	if head.Deferrable {
		b = protowire.AppendTag(b, fieldDeferrable, protowire.VarintType)
		b = protowire.AppendVarint(b, 1)
	}
	b, message := OpenMessage(b, head.Field)
	b, err := body(b)
	if err != nil {
		return b[:before], err
	}
	if len(b)-before >= 1<<(7*lengthBytes) {
		return b[:before], ErrTooLarge
	}
	return CloseMessage(CloseMessage(b, message), frame), nil
}

// OpenMessage appends the tag of a nested message and leaves room for its length. The caller appends the
// content, and then calls CloseMessage with the position where the content begins.
func OpenMessage(b []byte, field protowire.Number) (_ []byte, start int) {
	b = protowire.AppendTag(b, field, protowire.BytesType)
	b = append(b, 0, 0, 0, 0) // lengthBytes
	return b, len(b)
}

// CloseMessage writes the length of the nested message that begins at start.
func CloseMessage(b []byte, start int) []byte {
	n := len(b) - start
	b[start-4], b[start-3], b[start-2], b[start-1] = byte(n)|0x80, byte(n>>7)|0x80, byte(n>>14)|0x80, byte(n>>21)&0x7f
	return b
}

// Frame is one frame of a stream message. Message shares its bytes with that message.
type Frame struct {
	Tag     uint64
	Field   protowire.Number // 0 if the frame has no message
	Message []byte
	// Deferrable is set for a call whose response nobody waits for.
	Deferrable bool
}

// Split calls f for each frame of a stream message, in order. Any other field that holds a message
// becomes a frame without a tag. Split ends with the first error.
func Split(data []byte, f func(Frame) error) error {
	return fields(data, func(field protowire.Number, _ uint64, message []byte) error {
		switch {
		case message == nil:
			return nil
		case field != fieldFrames:
			return f(Frame{Field: field, Message: message})
		}
		frame := Frame{}
		err := fields(message, func(field protowire.Number, value uint64, message []byte) error {
			switch {
			case message != nil:
				frame.Field, frame.Message = field, message
			case field == fieldTag:
				frame.Tag = value
			case field == fieldDeferrable:
				frame.Deferrable = value != 0
			}
			return nil
		})
		if err != nil {
			return err
		}
		return f(frame)
	})
}

// Number returns a field of a stream message that holds a number, or 0. Split reports a message that is malformed.
func Number(data []byte, number protowire.Number) (n uint64) {
	_ = fields(data, func(field protowire.Number, value uint64, _ []byte) error {
		if field == number {
			n = value
		}
		return nil
	})
	return n
}

// fields calls f for each field that holds a number or bytes; message is nil for a number.
func fields(data []byte, f func(field protowire.Number, value uint64, message []byte) error) error {
	for len(data) > 0 {
		field, kind, n := protowire.ConsumeTag(data)
		if n < 0 {
			return errMalformed
		}
		data = data[n:]
		var (
			value   uint64
			message []byte
		)
		switch kind {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(data)
		case protowire.BytesType:
			message, n = protowire.ConsumeBytes(data)
		default:
			if n = protowire.ConsumeFieldValue(field, kind, data); n >= 0 {
				data = data[n:]
				continue
			}
		}
		if n < 0 {
			return errMalformed
		}
		data = data[n:]
		if err := f(field, value, message); err != nil {
			return err
		}
	}
	return nil
}
