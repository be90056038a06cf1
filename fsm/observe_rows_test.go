package fsm

import (
	"cmp"
	"strings"

	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// addRows reads past=ACTIONS opening=ACTIONS steps=ACTION:N:KEY,... part=more,continues once=KEY row=fresh|ends links=IDS total=N.
func addRows(a args, o *statev1.Observation) {
	list := func(key string) []string {
		return strings.FieldsFunc(a.Value(key), func(r rune) bool { return r == ',' })
	}
	if a.Value("past")+a.Value("opening")+a.Value("part") != "" {
		o.Past = &statev1.PastPart{
			Actions: list("past"), OpeningActions: list("opening"), More: strings.Contains(a.Value("part"), "more"), Continues: strings.Contains(a.Value("part"), "continues"),
		}
	}
	for _, text := range list("steps") {
		f := strings.Split(text+":", ":")
		o.Past.Steps = append(o.Past.Steps, &statev1.PastRow{Action: f[0], Data: string(rules.DataOf(map[string]string{"n": f[1]})), Once: a.Parse("0" + f[2])})
	}
	for _, word := range a.Words {
		if row, found := strings.CutPrefix(word, "row:"); found { // row:ACTION=k:v,k:v
			action, fields, _ := strings.Cut(row, "=")
			o.Past.Steps = append(o.Past.Steps, &statev1.PastRow{Action: action, Data: dataOfList(fields)})
		}
	}
	if key := a.Number("once"); key != 0 {
		o.Once = &typesv1.Once{Key: key, Fresh: a.Value("row") == "fresh", Ends: a.Value("row") == "ends"}
	}
	if o.Links = list("links"); a.Value("total") != "" {
		o.Meta = string(rules.DataOf(map[string]string{"total": a.Value("total")}))
	}
}

func askRows(a args, m *Shard) {
	if a.Word(0) == "ledger" {
		entries, _ := m.Ledger("default", "")
		for _, e := range entries {
			if onlyInAccounts(e) {
				continue
			}
			if why, dropped := e.Outcome(); dropped {
				a.Scenario.Printf("%d dropped as %s", e.Count, why)
			} else if d := e.Recent[0].GetPossible(); d != nil {
				a.Scenario.Printf("%d times possible: rule %s, for %s", e.Count, d.Rule, d.Reason)
			} else {
				f := m.Finding(e.Recent[0])
				a.Scenario.Printf("%d times %s, lately: %s", e.Count, lowerName(e.Kind, "REPORT_KIND_"), cmp.Or(f.CauseAndCure, f.Explanation))
			}
		}
		return
	}
	v, found := m.Instance(a.Key(1))
	if !found {
		a.Scenario.Printf("no instance")
		return
	}
	broken, _, unchecked := v.Rules()
	links, _ := v.Links()
	a.Scenario.Printf("%s: %s, broken %v, unchecked %v, links %v", v.Key.ID, v.Conformance, broken, unchecked, links)
}
