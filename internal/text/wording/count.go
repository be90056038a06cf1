package wording

import "strconv"

// Count returns a number with commas between its thousands, and a noun whose plural ends in s: "1,204 steps".
func Count[N int | uint32 | uint64](n N, noun string) string {
	digits := strconv.FormatUint(uint64(n), 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	if n != 1 {
		noun += "s"
	}
	return digits + " " + noun
}
