// Package frames sends many messages as one message of a gRPC stream, in wire form. A
// stream message has the repeated field 1, and each element is a frame: a tag in field 1,
// and one other field that holds a message. The .proto files describe the streams as
// usual, so that any gRPC client can use them.
package frames

import (
	"slices"
	"sync"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// Raw is a message in wire form, for a stream with the Codec. A sent Raw must not be used again:
// its Data go back to the pool of Buffer. The Data of a received Raw belong to the receiver.
type Raw struct {
	Data []byte
}

// Codec is the codec of protobuf, which also takes messages of type *Raw.
var Codec encoding.CodecV2 = rawCodec{encoding.GetCodecV2(proto.Name)}

type rawCodec struct{ encoding.CodecV2 }

func (c rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	if r, ok := v.(*Raw); ok {
		return mem.BufferSlice{mem.NewBuffer(&r.Data, pool{})}, nil
	}
	return c.CodecV2.Marshal(v)
}

func (c rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if r, ok := v.(*Raw); ok {
		r.Data = data.Materialize()
		return nil
	}
	return c.CodecV2.Unmarshal(data, v)
}

// sizes are the capacities of new buffers, and buffers has a pool for each. The first pool also takes buffers
// that have grown by themselves, up to the last size.
var (
	sizes   = [...]int{4 << 10, 32 << 10, 256 << 10}
	buffers [len(sizes)]sync.Pool
)

// Buffer returns an empty buffer for the Data of a Raw that is to be sent.
func Buffer() []byte { return bufferOf(0) }

func bufferOf(class int) []byte {
	if b, ok := buffers[class].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, sizes[class])
}

// roomy returns a buffer with the content of b, which it takes over. If b is more than half full, that is a larger
// buffer from a pool: append would allocate several times the size of a large message on the way to it.
func roomy(b []byte) []byte {
	class := slices.IndexFunc(sizes[:], func(size int) bool { return size > cap(b) })
	if class < 0 || len(b) <= cap(b)/2 {
		return b
	}
	larger := append(bufferOf(class), b...)
	pool{}.Put(new(b))
	return larger
}

// pool receives the buffers that gRPC has sent.
type pool struct{}

func (pool) Get(length int) *[]byte {
	b := make([]byte, length)
	return &b
}

func (pool) Put(b *[]byte) {
	if cap(*b) <= sizes[len(sizes)-1] {
		buffers[max(slices.Index(sizes[:], cap(*b)), 0)].Put(b)
	}
}
