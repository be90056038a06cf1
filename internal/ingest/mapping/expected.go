package mapping

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// Expected is source.Options.Expected. It knows the states of the specifications that are declared.
func (p *Mapper) Expected(table, column string) (e source.Expectation) {
	for _, s := range p.m.allSteps() {
		if !s.mayRead(table) {
			continue
		}
		for _, x := range s.expressions() {
			e.IsText = e.IsText || x.CallsMethodOf("after", column)
			for _, c := range slices.Concat(x.ComparisonsWithField("after", column), x.ComparisonsWithField("before", column)) {
				if !c.Excludes {
					e.Texts = append(e.Texts, c.Text)
				}
			}
			d := p.declared[s.Spec]
			isName := d != nil && (x == s.action || x == s.state && lookup.Judges(d.Specification))
			if isName && x.IsField("after", column) {
				names, _ := d.namesOf(x.key)
				e.Texts = append(e.Texts, names...)
			}
		}
	}
	return e
}
