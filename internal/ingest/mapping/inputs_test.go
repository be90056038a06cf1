package mapping

import (
	"testing"

	"github.com/spexio/spex/internal/spec"
)

func TestRowsThatARuleCountsAndNoStepSends(t *testing.T) {
	s, err := spec.Parse("loan.yaml", []byte(`name: loan
transitions: [[open, close, closed], {action: [add_fee, remove_fee, commit], in: any}]
rules: [{name: few, action: commit, require: count.add_fee - count.remove_fee < 3}]`))
	if err != nil {
		t.Fatal(err)
	}
	for step, want := range map[string]string{
		`once: true, action: '"add_fee"', undo: remove_fee`:    "",
		`action: '"add_fee"', on_delete: {action: remove_fee}`: "",
		`action: e.after.kind`:                                 "",
		`once: true, action: '"add_fee"'`:                      "remove_fee",
		`action: '"phase " + e.after.kind'`:                    "add_fee",
	} {
		m, err := Parse("loans.yaml", []byte(`name: loans
source: {postgres: {tables: [loans, fees]}}
steps:
  - {spec: loan, table: loans, id: e.after.id, state: e.after.status, at_commit: commit}
  - {spec: loan, table: fees, id: e.after.loan_id, `+step+`}`))
		if err != nil {
			t.Fatal(err)
		}
		if _, got := m.UnsentRows(s.Proto()); got != want {
			t.Errorf("%s: %q is not sent, want %q", step, got, want)
		}
	}
}
