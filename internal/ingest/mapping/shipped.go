package mapping

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// unpack adds the fields of a line that a shipper has kept as text to the record, if only that line names the instance.
func (p *Mapper) unpack() error {
	outer := p.record.JSON
	field, ok := outer.LineField()
	if !ok {
		return nil
	}
	whole, inner, err := outer.Unpacked(field)
	if err != nil && p.shipped {
		return err
	}
	whole = whole.Resolved(p.nested...)
	gains := false
	for _, s := range p.m.Steps {
		paths := s.idPaths()
		had := countPresent(outer, paths)
		if had > 0 && had == len(paths) {
			return nil // the record is an event as it is
		}
		gains = gains || countPresent(whole, paths) > had
	}
	if gains {
		p.record.JSON = whole
		p.inner = string(inner)
		p.shipped = true
	}
	return nil
}

func countPresent(record jsonrecords.Value, paths [][]string) (n int) {
	for _, keys := range paths {
		if record.Get(jsonrecords.PathOf(keys...)) != "" {
			n++
		}
	}
	return n
}

// hintOfText says how to read a missing field that the present record has in JSON as text, or returns "".
func (p *Mapper) hintOfText(missing expr.Missing) string {
	field, isOfRecord := strings.CutPrefix(string(missing), "e.")
	if !isOfRecord {
		return ""
	}
	wanted := jsonrecords.PathOf(strings.Split(field, ".")...)
	for path, value := range p.record.JSON.Leaves() {
		if !value.HoldsObject() {
			continue
		}
		inner, _ := jsonrecords.Parse(value.Text()) // an object that is cut off has no fields
		if inner.Get(wanted) != "" {
			return fmt.Sprintf("%s has JSON as text: write parseJSON(%[1]s).%s", asExpression(string(path)), field)
		}
	}
	return ""
}

var plainPath = regexp.MustCompile(`^[A-Za-z_]\w*(\.[A-Za-z_]\w*)*$`)

// asExpression returns the expression that reads a dotted path of the record.
func asExpression(path string) string {
	if plainPath.MatchString(path) {
		return "e." + path
	}
	text := "e"
	for key := range strings.SplitSeq(path, ".") {
		text += fmt.Sprintf("[%q]", key)
	}
	return text
}
