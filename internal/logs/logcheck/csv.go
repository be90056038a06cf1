package logcheck

import (
	"encoding/csv"
	"io"
	"strconv"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
)

// CSV writes a row for each finding.
type CSV struct {
	w         *csv.Writer
	ofMapping bool
}

// NewCSV writes the header. An error of w shows in a later call. ofMapping adds the columns file and spec.
func NewCSV(w io.Writer, ofMapping bool) *CSV {
	c := &CSV{csv.NewWriter(w), ofMapping}
	_ = c.write([]string{"case", "line", "time", "finding", "from", "action", "to", "rule", "depends_on_order", "reason", "file", "spec"})
	return c
}

func (c *CSV) write(row []string) error {
	if !c.ofMapping {
		row = row[:len(row)-2]
	}
	return c.w.Write(row)
}

// Add writes the findings of a case.
func (c *CSV) Add(res *Result) error {
	for _, f := range res.Findings {
		at := ""
		if !f.Time.IsZero() {
			at = f.Time.Format(time.RFC3339Nano)
		}
		err := c.write([]string{
			safetext.Cell(f.Case), strconv.Itoa(f.Line), at, string(f.Kind), safetext.Cell(f.Step.From), safetext.Cell(f.Step.Action), safetext.Cell(f.Step.To), safetext.Cell(f.Rule),
			strconv.FormatBool(f.DependsOnOrder()), safetext.Cell(steptext.Prose(f.Reason)), safetext.Cell(f.File), safetext.Cell(f.Spec),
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
