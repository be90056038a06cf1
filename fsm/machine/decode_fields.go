package machine

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Tags of fields in the encoding: number and wire type.
const (
	// wireBytes1, Bytes2 and Bytes3 are the tags of the first fields of a message if they are strings, bytes or messages.
	wireBytes1 = 1<<3 | uint64(protowire.BytesType)
	wireBytes2 = 2<<3 | uint64(protowire.BytesType)
	wireBytes3 = 3<<3 | uint64(protowire.BytesType)
	// wireNumber is the wire type of numbers. The tag of the field n is n<<3 | Number.
	wireNumber = uint64(protowire.VarintType)
)

// wireFields iterates over the fields of a message. The fields must be in the order of their numbers, and only the
// field whose tag is in Repeated may occur more than once. At anything else, Next stops and sets Bad.
type wireFields struct {
	// Data has the bytes after the current field.
	Data     []byte
	Repeated uint64
	// Tag is the tag of the current field; Value is set for a number, and Bytes for any other type.
	Tag   uint64
	Value uint64
	Bytes []byte
	// Bad is set when the next bytes are not a field, or a field that is out of place.
	Bad bool
}

// Next reads the next field. It returns false at the end, and when it sets Bad.
func (f *wireFields) Next() bool {
	if len(f.Data) == 0 || f.Bad {
		return false
	}
	f.Bad = true
	tag, n := protowire.ConsumeVarint(f.Data)
	if n < 0 || tag < f.Tag || tag == f.Tag && tag != f.Repeated {
		return false
	}
	f.Data, f.Tag = f.Data[n:], tag
	switch protowire.Type(tag & 7) {
	case protowire.VarintType:
		f.Value, n = protowire.ConsumeVarint(f.Data)
	case protowire.BytesType:
		f.Bytes, n = protowire.ConsumeBytes(f.Data)
	case protowire.Fixed32Type:
		var v uint32
		v, n = protowire.ConsumeFixed32(f.Data)
		f.Value = uint64(v)
	default:
		return false
	}
	if n < 0 {
		return false
	}
	f.Data, f.Bad = f.Data[n:], false
	return true
}

// wireText returns the bytes as a string, and whether they are valid in a message.
func wireText(raw []byte) (string, bool) { return string(raw), utf8.Valid(raw) }
