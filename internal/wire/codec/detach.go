package codec

import "google.golang.org/protobuf/proto"

// This file copies a message together with its texts. The texts of an instance that was read from the store are parts of its
// whole record, so a short message about the instance would keep its history in memory.

// Detach returns an equal message that shares no memory with m, which proto.Clone does not do for texts. It returns m itself if that
// cannot be encoded.
func Detach[M proto.Message](m M) M {
	encoded, err := proto.Marshal(m)
	if err != nil {
		return m
	}
	own := m.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(encoded, own); err != nil {
		return m
	}
	return own.(M)
}
