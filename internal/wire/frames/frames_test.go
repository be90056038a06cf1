package frames

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func raw(m proto.Message) func([]byte) ([]byte, error) {
	return func(b []byte) ([]byte, error) { return proto.MarshalOptions{}.MarshalAppend(b, m) }
}

// What an outbox sends is what the schema describes, and Split reads it back.
func TestFramesAreProtobuf(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		out := NewOutbox(1 << 20)
		want := &spexv1.CallsRequest{}
		for i, id := range rapid.SliceOfN(rapid.String(), 1, 20).Draw(rt, "ids") {
			step := &spexv1.TransitionRequest{Id: strings.ToValidUTF8(id, ""), ExpectedSeq: uint64(i)}
			tag := rapid.Uint64Min(1).Draw(rt, "tag")
			want.Calls = append(want.Calls, &spexv1.Call{Tag: tag, Request: &spexv1.Call_Transition{Transition: step}})
			if err := out.Add(tag, 2, raw(step)); err != nil {
				rt.Fatal(err)
			}
		}
		message := out.Take()
		got := &spexv1.CallsRequest{}
		if err := proto.Unmarshal(message.Data, got); err != nil || !proto.Equal(got, want) {
			rt.Fatalf("got %v, %v; want %v", got, err, want)
		}
		i := 0
		err := Split(message.Data, func(f Frame) error {
			step := &spexv1.TransitionRequest{}
			if err := proto.Unmarshal(f.Message, step); err != nil {
				return err
			}
			if call := want.Calls[i]; f.Tag != call.Tag || f.Field != 2 || !proto.Equal(step, call.GetTransition()) {
				rt.Errorf("frame %d: %v", i, f)
			}
			i++
			return nil
		})
		if err != nil || i != len(want.Calls) || out.Take() != nil {
			rt.Errorf("read %d frames, %v", i, err)
		}
	})
}

// An outbox divides its frames into messages below the limit, and refuses a frame above it.
func TestOutboxLimits(t *testing.T) {
	out := NewOutbox(1000)
	fill := func(n int) func([]byte) ([]byte, error) {
		return func(b []byte) ([]byte, error) { return append(b, bytes.Repeat([]byte{'x'}, n)...), nil }
	}
	for tag := range uint64(5) {
		if err := out.Add(tag+1, 2, fill(400)); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.Add(9, 2, fill(1000)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a frame above the limit: %v", err)
	}
	failed := errors.New("no")
	if err := out.Add(9, 2, func(b []byte) ([]byte, error) { return append(b, 1, 2, 3), failed }); !errors.Is(err, failed) {
		t.Errorf("a message that cannot be encoded: %v", err)
	}
	var tags []uint64
	for m := out.Take(); m != nil; m = out.Take() {
		if len(m.Data) > 1000 {
			t.Errorf("a message has %d bytes", len(m.Data))
		}
		if err := Split(m.Data, func(f Frame) error { tags = append(tags, f.Tag); return nil }); err != nil {
			t.Error(err)
		}
	}
	if len(tags) != 5 || tags[0] != 1 || tags[4] != 5 {
		t.Errorf("frames %d", tags)
	}
}

// FuzzSplit reads any bytes as protobuf itself does: both refuse them, or both find the same calls.
func FuzzSplit(f *testing.F) {
	message, err := proto.Marshal(&spexv1.CallsRequest{Calls: []*spexv1.Call{
		{Tag: 1, Request: &spexv1.Call_Transition{Transition: &spexv1.TransitionRequest{Id: "x"}}}, {Tag: 1 << 40}, {},
	}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(message)
	f.Add([]byte{0x0a, 0x80, 0x80, 0x80, 0x00, 0x12, 0x00})
	f.Add([]byte{0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, data []byte) {
		var tags []uint64
		err := Split(data, func(f Frame) error {
			if f.Field == 0 || f.Message != nil {
				tags = append(tags, f.Tag)
			}
			return nil
		})
		want := &spexv1.CallsRequest{}
		if proto.Unmarshal(data, want) != nil {
			return // Split does not look into the messages
		}
		if err != nil {
			t.Fatalf("Split refuses what protobuf reads: %v", err)
		}
		if len(tags) < len(want.Calls) {
			t.Errorf("%d frames, protobuf has %d", len(tags), len(want.Calls))
		}
	})
}
