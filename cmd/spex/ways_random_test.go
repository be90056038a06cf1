package main

// The random specifications and logs of TestEveryWayInFindsTheSame, and their texts.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	// lastHour is after all records, and after all deadlines but those of manyYears.
	lastHour  = 200
	manyYears = 24 * 3000
)

// hourZero lies so far back that lastHour has long passed.
var hourZero = time.Now().UTC().Truncate(24 * time.Hour).Add(-30 * 24 * time.Hour)

func timeOfHour(hour int) time.Time { return hourZero.Add(time.Duration(hour) * time.Hour) }
func hourOfTime(t time.Time) int    { return int(t.Sub(hourZero) / time.Hour) }

// shape says which columns a log has.
type shape struct{ old, action, state bool }

// Logs with actions alone have no old states: spex log check would not read them.
var shapes = []shape{{false, true, true}, {false, true, false}, {false, false, true}, {true, true, true}, {true, false, true}}

// workflow is a specification with its log.
type workflow struct {
	naiveSpec
	shape
	cases [][]record
}

type dice struct{ *rand.Rand }

func oneOf[T any](d dice, of ...T) T { return of[d.IntN(len(of))] }
func (d dice) oneIn(n int) bool      { return d.IntN(n) == 0 }

var (
	someStates  = []string{firstState, "s1", "s2", "s3", "s4"}
	someActions = []string{"a", "b", "c", "d"}
)

func (d dice) actions() []string {
	return slices.Compact([]string{oneOf(d, someActions...), oneOf(d, someActions...)}[:oneOf(d, 1, 1, 2)])
}

func (d dice) limit() int { return oneOf(d, 1, 2, 3, 4, 5, 7, 10, manyYears) }

func (d dice) spec(name string) naiveSpec {
	s := naiveSpec{name: name, edges: []edge{{firstState, "a", "s1"}, {"s1", "b", "s2"}, {"s2", "c", "s3"}, {"s3", "d", "s4"}}, stay: map[string]int{}, pause: forever}
	for range 3 + d.IntN(5) {
		from := oneOf(d, firstState, "s1", "s1", "s2", "s2", "s3", "s3")
		e := edge{from, oneOf(d, someActions...), oneOf(d, from, "s1", "s2", oneOf(d, someStates...))}
		twins := d.oneIn(3) // several actions may lead to one state
		if !slices.ContainsFunc(s.edges, func(o edge) bool { return o.from == e.from && (o.action == e.action || o.to == e.to && !twins) }) {
			s.edges = append(s.edges, e)
		}
	}
	for i := range 2 + d.IntN(2) {
		a, b, n := oneOf(d, someActions...), oneOf(d, someActions[:2]...), operand{kind: "data"}
		c := oneOf(d,
			naiveCondition{left: []operand{n}, right: []operand{{"number", "", 3}}},
			naiveCondition{left: []operand{{"sum", a, 0}, n}, right: []operand{{"sum", b, 0}}},
			naiveCondition{left: []operand{{"sum", b, 0}, n}, right: []operand{{"number", "", oneOf(d, 3, 12)}}},
			naiveCondition{left: []operand{{"count", a, 0}}, right: []operand{{"number", "", oneOf(d, 0, 10)}}},
			naiveCondition{left: []operand{n}, right: []operand{{"last", b, 0}}, unlessFirst: oneOf(d, "", b, b)},
			naiveCondition{left: []operand{{"hours", "", 3}}, right: []operand{{"since", b, 0}}, unlessFirst: b},
		)
		c.name, c.actions, c.perKey = fmt.Sprint("holds", i), d.actions(), d.oneIn(3)
		s.conditions = append(s.conditions, c)
	}
	for i := range 2 + d.IntN(2) {
		s.deadlines = append(s.deadlines, naiveDeadline{fmt.Sprint("soon", i), d.actions(), d.actions(), oneOf(d, d.limit(), d.limit(), d.limit(), absent), d.oneIn(3), ""})
	}
	for _, state := range someStates[:4] {
		if d.oneIn(3) {
			s.stay[state] = oneOf(d, d.limit(), d.limit(), forever)
		}
	}
	if d.oneIn(2) {
		s.pause = d.limit()
	}
	s.conditions[0].exempt, s.deadlines[0].exempt = s.edges[len(s.edges)-1].to, s.edges[len(s.edges)-2].to
	if d.oneIn(2) {
		d.addRemarks(&s)
	}
	return s
}

// addRemarks allows the action remark in some states or in all, and may let a rule name it.
func (d dice) addRemarks(s *naiveSpec) {
	for _, state := range oneOf(d, someStates, someStates, someStates[:2], someStates[2:]) {
		s.edges = append(s.edges, edge{state, remark, state})
	}
	switch d.IntN(6) {
	case 0:
		s.conditions[1].actions = append(s.conditions[1].actions, remark)
	case 1:
		s.conditions = append(s.conditions, naiveCondition{name: "few", actions: d.actions(), left: []operand{{"count", remark, 0}}, right: []operand{{kind: "number"}}})
	case 2:
		s.deadlines[1].actions = append(s.deadlines[1].actions, remark)
	}
}

// untold returns the workflow without the first records that tell log check more than a mapping without begins. These are creations, and
// actions that show no state: ingest skips such an action, and log check looks at the later events.
func (w workflow) untold() workflow {
	all := w.cases
	w.cases, w.meetsAll = nil, false
	for _, records := range all {
		first := slices.IndexFunc(records, func(r record) bool {
			creates := r.action == creation || w.old && r.old == ""
			astray := r.action == "x" || r.state == "lost" // as in life, no case begins so
			// Ingest takes the data of such a record for that of the adoption, which cannot refute a step. For log check and replay, it can.
			repeats := len(w.recalls) > 0 && r.action == "" && r.old == r.state
			return !creates && !astray && !repeats && w.adoptable(r)
		})
		if first >= 0 {
			w.cases = append(w.cases, records[first:])
		}
	}
	return w
}

// life returns the records of a case that mostly follows the transitions. It may have begun before them, and may stop anywhere.
func (d dice) life(s naiveSpec, columns shape, id string) (records []record) {
	state, hour := firstState, d.IntN(20)
	switch {
	case d.oneIn(2):
		records = []record{{id: id, hour: hour, action: creation, state: firstState, n: absent, due: absent}}
	case columns.old && d.oneIn(3):
		state = oneOf(d, someStates[:4]...)
	}
	for range 1 + d.IntN(7) {
		ways := slices.DeleteFunc(slices.Clone(s.edges), func(e edge) bool { return e.from != state })
		if len(ways) == 0 && !d.oneIn(4) {
			break
		}
		if len(ways) == 0 || d.oneIn(8) {
			ways = append(slices.Clone(s.edges), edge{state, oneOf(d, someActions...), state}, edge{"", "b", "s2"})
			if records != nil { // nobody could say where such a case is adopted
				ways = append(ways, edge{state, "x", "lost"})
			}
		}
		e := oneOf(d, ways...)
		state, hour = e.to, hour+oneOf(d, 0, 1, 1, 2, 2, 3, 4, 5, 8)
		r := record{id, hour, e.from, e.action, e.to, oneOf(d, 1, 2, 3, 9, 25), hour + d.IntN(8), oneOf(d, "x", "x", "y")}
		switch d.IntN(60) {
		case 0:
			r.n = absent
		case 1:
			r.due = absent
		case 2:
			if columns.action || records != nil { // no rule would miss it in a state that is adopted
				r.key = ""
			}
		}
		records = append(records, r)
	}
	for i := range records {
		r := &records[i]
		if !columns.old {
			r.old = ""
		}
		if !columns.action {
			r.action = ""
		}
		if !columns.state {
			r.state = ""
		}
	}
	return records
}

// withRepeats adds records that repeat the state with other data, as when a row is updated.
func (d dice) withRepeats(records []record, columns shape) (longer []record) {
	for _, r := range records {
		longer = append(longer, r)
		if !d.oneIn(4) {
			continue
		}
		if columns.old {
			r.old = r.state
		}
		r.n, r.key = oneOf(d, 1, 2, 3, 9, 25, absent), oneOf(d, "x", "y", "z")
		longer = append(longer, r)
	}
	return longer
}

// recalls returns three rules. The forms take turns, so that each seed has them all.
func (d dice) recalls(turn int) (recalls []naiveRecall) {
	for i := range 3 {
		form := recallForms[(3*turn+i)%len(recallForms)]
		c := naiveRecall{name: fmt.Sprint("recalls", i), actions: d.actions(), recallForm: form}
		for range strings.Count(form.require, "%s") {
			c.counted = append(c.counted, oneOf(d, someActions[:3]...))
		}
		recalls = append(recalls, c)
	}
	return recalls
}

// drawWorkflows returns a workflow of each shape.
func drawWorkflows(seed, cases int) (all []workflow) {
	d := dice{rand.New(rand.NewPCG(uint64(seed), 0))}
	// Recalls and repeats have their own dice, so that a seed keeps its transitions and steps when the forms change.
	extra := dice{rand.New(rand.NewPCG(uint64(seed), 2))}
	for i, columns := range shapes {
		w := workflow{naiveSpec: d.spec(fmt.Sprint("w", i)), shape: columns}
		w.meetsAll = seed == 1
		if turn := (seed + i + 3) % len(shapes); turn < len(shapes)-1 { // without recalls, Spex may skip steps that no rule names
			w.recalls = extra.recalls(turn)
		}
		for c := range cases {
			records := d.life(w.naiveSpec, columns, fmt.Sprint(w.name, "-", c))
			if !columns.action {
				records = extra.withRepeats(records, columns)
			}
			w.cases = append(w.cases, records)
		}
		all = append(all, w)
	}
	return all
}

func tenths(n int) string { return fmt.Sprintf("%d.%d", n/10, n%10) }

func termsText(terms []operand) string {
	var texts []string
	for _, t := range terms {
		texts = append(texts, map[string]string{
			"number": tenths(t.constant), "hours": fmt.Sprintf(`duration("%dh")`, t.constant), "data": "data.n", "count": "count." + t.action,
			"sum": "sum." + t.action + ".n", "last": "last." + t.action + ".n", "since": "time - last." + t.action + ".time",
		}[t.kind])
	}
	return strings.Join(texts, " + ")
}

func limitText(hours int) string {
	return cmp.Or(map[int]string{absent: "data.due - time", forever: "none"}[hours], fmt.Sprint(hours, "h"))
}

// twins returns the actions that lead where an edge leads, from the same state. They are written as a list.
func (s naiveSpec) twins(e edge) (actions []string) {
	for _, o := range s.edges {
		if o.from == e.from && o.to == e.to && o.action != remark {
			actions = append(actions, o.action)
		}
	}
	return actions
}

func (s naiveSpec) yaml() string {
	text := "name: " + s.name + "\nmodel: specification\ndata: {n: number, due: time, key: text}\ntransitions:\n"
	var in []string
	for _, e := range s.edges {
		switch twins := s.twins(e); {
		case e.action == remark:
			in = append(in, e.from)
		case len(twins) == 1:
			text += fmt.Sprintf("  - [%s, %s, %s]\n", e.from, e.action, e.to)
		case e.action != twins[0]: // the line of the first twin has it
		case e.from == e.to:
			text += fmt.Sprintf("  - {from: %s, action: [%s], to: %s}\n", e.from, strings.Join(twins, ", "), e.to)
		default:
			text += fmt.Sprintf("  - [%s, [%s], %s]\n", e.from, strings.Join(twins, ", "), e.to)
		}
	}
	if len(in) == len(someStates) {
		text += "  - {action: " + remark + ", in: any}\n"
	} else if len(in) > 0 {
		text += "  - {action: " + remark + ", in: [" + strings.Join(in, ", ") + "]}\n"
	}
	text += "rules:\n"
	per := map[bool]string{true: ", per: [key]"}
	when := func(exempt string) string {
		return map[bool]string{true: ", when: state != '" + exempt + "'"}[exempt != ""]
	}
	for _, c := range s.conditions {
		require := termsText(c.left) + " <= " + termsText(c.right)
		if c.unlessFirst != "" {
			require = "count." + c.unlessFirst + " == 0 || " + require
		}
		text += fmt.Sprintf("  - {name: %s, action: [%s], require: '%s'%s}\n", c.name, strings.Join(c.actions, ", "), require, per[c.perKey]+when(c.exempt))
	}
	for _, c := range s.recalls {
		require := c.require
		for _, action := range c.counted {
			require = strings.Replace(require, "%s", action, 1)
		}
		keys := map[string]string{"per": ", per: [key]", "for_every": ", for_every: [key]"}[c.keys]
		text += fmt.Sprintf("  - {name: %s, action: [%s], require: '%s'%s}\n", c.name, strings.Join(c.actions, ", "), require, keys)
	}
	for _, d := range s.deadlines {
		text += fmt.Sprintf("  - {name: %s, action: [%s], expect: [%s], within: %s%s}\n", d.name, strings.Join(d.actions, ", "), strings.Join(d.expect, ", "), limitText(d.within), per[d.perKey]+when(d.exempt))
	}
	var stays []string
	for _, state := range someStates {
		if hours, ok := s.stay[state]; ok {
			stays = append(stays, state+": "+limitText(hours))
		}
	}
	text += "timeouts: {" + strings.Join(stays, ", ") + "}\n"
	if s.pause != forever {
		text += "transition_timeout: " + limitText(s.pause) + "\n"
	}
	return text
}

// data returns the fields of a record that rules read.
func (r record) data() map[string]string {
	data := map[string]string{}
	if r.n != absent {
		data["n"] = tenths(r.n)
	}
	if r.due != absent {
		data["due"] = timeOfHour(r.due).Format(time.RFC3339)
	}
	if r.key != "" {
		data["key"] = r.key
	}
	return data
}

// begins says whether a mapping can take the first record of a case for its beginning. In another state than the first, that needs the
// action that led there. An action that leads back to the first state would pass for the creation.
func (w workflow) begins(first record) bool {
	back := first.action != "" && first.state == firstState && len(w.fitting(first)) > 0
	return !w.beganEarlier(first) && !back && (first.action != "" || first.state == firstState)
}

// jsonLines returns the records of some hours, both included, in the order of their times.
func jsonLines(from, to int, workflows ...workflow) string {
	var hours [lastHour + 1]strings.Builder
	for _, w := range workflows {
		for _, records := range w.cases {
			for i, r := range records {
				line := map[string]any{"spec": w.name, "id": r.id, "no": i, "time": timeOfHour(r.hour)}
				for name, value := range r.data() {
					line[name] = value
				}
				if r.n != absent {
					line["n"] = json.Number(tenths(r.n))
				}
				for name, value := range map[string]string{"old": r.old, "action": r.action, "state": r.state} {
					if value != "" {
						line[name] = value
					}
				}
				line["first"] = i == 0 && w.begins(r)
				text, _ := json.Marshal(line) // it has only texts, numbers and times
				hours[r.hour].WriteString(string(text) + "\n")
			}
		}
	}
	var text strings.Builder
	for hour := from; hour <= to; hour++ {
		text.WriteString(hours[hour].String())
	}
	return text.String()
}

// entries returns the steps of a mapping: one for each action, or else for each state.
func (w workflow) entries(begins bool) (entries []string) {
	entry := func(when, rest string) {
		if begins {
			rest += ", begins: e.first"
		}
		entries = append(entries, fmt.Sprintf(`{spec: %s, when: 'e.spec == %[1]q && %s', id: e.id, time: e.time, %s}`, w.name, when, rest))
	}
	column, values, rest := "state", append([]string{"lost"}, someStates...), "data: {n: e.n, due: e.due, key: e.key}"
	if w.action {
		column, values, rest = "action", append([]string{"x", remark}, someActions...), rest+", action: e.action"
		entry(fmt.Sprintf("e.action == %q", creation), fmt.Sprintf("state: '%q'", firstState))
	}
	if w.state {
		rest += ", state: e.state"
	}
	if w.old {
		rest += ", from: e.old"
	}
	for _, value := range values {
		entry(fmt.Sprintf("e.%s == %q", column, value), rest)
	}
	return entries
}

// flags say how spex log check and spex replay read the log.
func (w workflow) flags() []string {
	flags := "--case id --sequence no --timestamp time --until " + timeOfHour(lastHour).Format(time.RFC3339)
	switch {
	case !w.state:
		flags += " --activity action --actions-only"
	case !w.action:
		flags += " --state state --states-only"
	default:
		flags += " --activity action --state state"
	}
	if w.old {
		flags += " --from-state old"
	}
	return strings.Fields(flags)
}
