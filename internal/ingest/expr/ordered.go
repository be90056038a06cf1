package expr

import (
	"maps"
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/traits"
)

// sortedObject is an object whose keys a macro visits in sorted order. The order of a Go map changes, but a list that is made
// of an object must be the same when its record is read again.
type sortedObject struct {
	traits.Mapper
	members map[string]any
}

func newSortedObject(members map[string]any) sortedObject {
	return sortedObject{types.NewStringInterfaceMap(types.DefaultTypeAdapter, members), members}
}

// Iterator implements traits.Iterable.
func (o sortedObject) Iterator() traits.Iterator {
	return types.NewStringList(types.DefaultTypeAdapter, slices.Sorted(maps.Keys(o.members))).Iterator()
}

// IsZeroValue implements traits.Zeroer.
func (o sortedObject) IsZeroValue() bool { return len(o.members) == 0 }
