package requests

import (
	"encoding/binary"

	"github.com/google/uuid"
)

// TimeOf returns the time at which a request id was made, in Unix milliseconds, if the id is a UUIDv7. It returns false for any other id.
func TimeOf(id string) (int64, bool) {
	var u uuid.UUID
	if !ParseUUID((*[16]byte)(&u), id) { // it may still be a UUID in another notation, such as upper case
		if len(id) < 32 || len(id) > 45 {
			return 0, false
		}
		var err error
		if u, err = uuid.Parse(id); err != nil {
			return 0, false
		}
	}
	if u.Version() != 7 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(u[:8]) >> 16), true
}

// ParseUUID sets id to the bytes of the UUID s, and reports whether s has the canonical form: 36 characters, with hyphens and lower-case
// digits. Only then does AppendUUID give back the same text.
func ParseUUID(id *[16]byte, s string) bool {
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return false
	}
	valid, at := byte(0), 0
	for i := range id {
		if i == 4 || i == 6 || i == 8 || i == 10 {
			at++
		}
		high, low := digitOf[s[at]], digitOf[s[at+1]]
		id[i] = high<<4 | low&15
		valid |= high | low
		at += 2
	}
	return valid < 16
}

// digitOf has the values of the hexadecimal digits in lower case, and 255 for every other byte.
var digitOf = func() (table [256]byte) {
	for i := range table {
		table[i] = 255
	}
	for i, c := range []byte(digits) {
		table[c] = byte(i)
	}
	return table
}()

const digits = "0123456789abcdef"

// AppendUUID appends the text of a UUID, whose 16 bytes are in id.
func AppendUUID(b []byte, id string) []byte {
	for i := range 16 {
		if i == 4 || i == 6 || i == 8 || i == 10 {
			b = append(b, '-')
		}
		b = append(b, digits[id[i]>>4], digits[id[i]&15])
	}
	return b
}
