package route

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// Every forwarded request is a read that this test names, or a write. The error of a write
// without an answer must not state that the write was not applied.
func TestWhatIsARead(t *testing.T) {
	isRead := map[protoreflect.Name]bool{
		"get": true, "history": true, "list": true, "deviations": true, "reports": true, "models": true, "trial": true, "count": true, "probe": true,
	}
	members := (&peerv1.ForwardRequest{}).ProtoReflect().Descriptor().Oneofs().ByName("request").Fields()
	for i := range members.Len() {
		field, req := members.Get(i), &peerv1.ForwardRequest{}
		m := req.ProtoReflect()
		m.Set(field, m.NewField(field))
		want := Writes
		if isRead[field.Name()] {
			want = Reads
		}
		if got := EffectOf(req); got != want {
			t.Errorf("%s has effect %d, want %d", field.Name(), got, want)
		}
	}
}
