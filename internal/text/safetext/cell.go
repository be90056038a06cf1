package safetext

import (
	"strings"
	"unicode"
)

// This file keeps the text of users from running as a formula in a spreadsheet.

// Cell puts an apostrophe where a spreadsheet would begin a formula: at the beginning of the cell, and after the characters at which
// spreadsheets with other settings begin a new one.
func Cell(cell string) string {
	var b strings.Builder
	done, begins := 0, true
	for i, r := range cell {
		if begins && strings.ContainsRune("=+-@＝＋－＠", r) {
			b.WriteString(cell[done:i])
			b.WriteByte('\'')
			done = i
		}
		begins = r == ';' || r == '\t' || r == '\n' || r == '\r' || begins && (r == '"' || unicode.IsSpace(r))
	}
	if b.Len() == 0 {
		return cell
	}
	return b.String() + cell[done:]
}
