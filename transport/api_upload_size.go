package transport

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxSpecElements is how many elements the lists of a specification can have together: its transitions,
// those of its parts, its prunable states, its timeouts, the parts, the declared fields, and the rules with their lists.
const maxSpecElements = 4*spec.MaxTransitions + spec.MaxParts + spec.MaxDeclaredFields + spec.MaxRules*(1+2*spec.MaxRuleActions+spec.MaxKeyFields)

// checkSpecElements refuses an encoded specification with too many elements before it is decoded: an element
// of two bytes takes about a hundred in memory.
func checkSpecElements(data []byte) error {
	if countElements(data, new(typesv1.Specification).ProtoReflect().Descriptor(), maxSpecElements) <= maxSpecElements {
		return nil
	}
	return api.OverLimit("data", fmt.Sprintf("has more elements than a specification can have, the limit is %d transitions", spec.MaxTransitions), "split the specification")
}

// countElements counts the elements of all maps, and lists of strings and messages, in an encoded message, whose type
// must not contain itself. It stops past the limit, and at damage, which is left to the decoder.
func countElements(data []byte, message protoreflect.MessageDescriptor, limit int) (count int) {
	for count <= limit {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			break
		}
		if field := message.Fields().ByNumber(number); field != nil && kind == protowire.BytesType {
			if field.IsList() || field.IsMap() {
				count++
			}
			if field.Message() != nil {
				_, _, tag := protowire.ConsumeTag(data)
				value, _ := protowire.ConsumeBytes(data[tag:])
				count += countElements(value, field.Message(), limit-count)
			}
		}
		data = data[size:]
	}
	return count
}
