// Package codec encodes and decodes protobuf messages with the code of vtprotobuf where buf.gen.yaml asks for it, and with
// package proto otherwise. That code does not check that text is UTF-8: whoever takes a message from outside must.
package codec

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Generated is a message with the methods of vtprotobuf.
type Generated interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// Size returns the size of the encoding of m.
func Size(m proto.Message) int {
	if g, ok := m.(Generated); ok {
		return g.SizeVT()
	}
	return proto.Size(m)
}

// Append appends the encoding of m.
func Append(b []byte, m proto.Message) ([]byte, error) {
	if g, ok := m.(Generated); ok {
		return appendSized(b, g, g.SizeVT())
	}
	return proto.MarshalOptions{}.MarshalAppend(b, m)
}

// AppendField appends m as a field of the message that b begins.
func AppendField(b []byte, field protowire.Number, m Generated) ([]byte, error) {
	size := m.SizeVT()
	return appendSized(protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size)), m, size)
}

func appendSized(b []byte, m Generated, size int) ([]byte, error) {
	b = slices.Grow(b, size)[:len(b)+size]
	_, err := m.MarshalToSizedBufferVT(b[len(b)-size:])
	return b, err
}

// Unmarshal decodes data into m, which must be empty. m shares no memory with data.
func Unmarshal(data []byte, m proto.Message) error {
	// vtprotobuf drops unknown fields of timestamps, and refuses some encodings that package proto takes.
	if g, ok := m.(Generated); ok && g.UnmarshalVT(data) == nil && g.SizeVT() == len(data) {
		return nil
	}
	return proto.Unmarshal(data, m)
}
