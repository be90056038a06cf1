package codec

import (
	"testing"
	"unsafe"

	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestACopySharesNoText(t *testing.T) {
	m := wrapperspb.String("paid")
	if own := Detach(m); own.Value != m.Value || unsafe.StringData(own.Value) == unsafe.StringData(m.Value) {
		t.Errorf("the copy %q differs, or has the same bytes", own.Value)
	}
	if invalid := wrapperspb.String("\xff"); Detach(invalid) != invalid {
		t.Error("a message that cannot be encoded is lost")
	}
}
