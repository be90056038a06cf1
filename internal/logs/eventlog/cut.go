package eventlog

import "unicode/utf8"

// MayBeCut reports whether ReadAllFields may have cut a value that now has so many bytes.
func MayBeCut(size int) bool { return size > maxValueBytes-utf8.UTFMax }
