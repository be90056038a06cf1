package logcheck

import (
	"encoding/csv"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// CSV writes a row for each finding.
type CSV struct{ w *csv.Writer }

// NewCSV writes the header. An error of w shows in a later call.
func NewCSV(w io.Writer) *CSV {
	c := &CSV{csv.NewWriter(w)}
	_ = c.w.Write([]string{"case", "line", "time", "finding", "from", "action", "to", "rule", "depends_on_order", "reason"})
	return c
}

// Add writes the findings of a case.
func (c *CSV) Add(res *Result) error {
	for _, f := range res.Findings {
		at := ""
		if !f.Time.IsZero() {
			at = f.Time.Format(time.RFC3339Nano)
		}
		err := c.w.Write([]string{
			asText(f.Case), strconv.Itoa(f.Line), at, string(f.Kind), asText(f.Step.From), asText(f.Step.Action), asText(f.Step.To), asText(f.Rule),
			strconv.FormatBool(f.Tied), asText(f.Reason),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Flush writes the rest.
func (c *CSV) Flush() error {
	c.w.Flush()
	return c.w.Error()
}

// asText puts an apostrophe where a spreadsheet would begin a formula: at the beginning of the cell, and after the characters at which
// spreadsheets with other settings begin a new one.
func asText(cell string) string {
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
