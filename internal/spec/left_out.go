package spec

import (
	"slices"
	"strings"
)

// This file encodes the list in which a sender names the fields that it had to leave out of a step's data or an instance's metadata.

// LeftOutKey is the name of the field, in data or metadata, that lists the fields which were left out. LeftOutList makes its value.
const LeftOutKey = "__dropped__"

const (
	// anyField stands for every field that is absent.
	anyField     = "*"
	maxListBytes = 128
)

// LeftOutList returns the value of LeftOutKey: the sorted names with commas between them, or "*" if they cannot be written so in 128 bytes.
func LeftOutList(names []string) string {
	for _, name := range names {
		if name == anyField || strings.Contains(name, ",") || CheckIdentifier("field", name) != nil {
			return anyField
		}
	}
	list := strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ",")
	if len(list) > maxListBytes {
		return anyField
	}
	return list
}

// LeftOutNames returns the field names in a value that LeftOutList has made. The single name "*" stands for every absent field.
func LeftOutNames(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}

// LeftOutCovers reports whether a list says that an absent field may have been left out.
func LeftOutCovers(list, field string) bool {
	for name := range strings.SplitSeq(list, ",") {
		if name == field || name == anyField {
			return true
		}
	}
	return false
}
