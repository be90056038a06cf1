package guess

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/ingest/schema"
)

var (
	historyWords = vocabularyOf("history historical log audit event transition change version revision trail timeline activity journal")
	fromWords    = vocabularyOf("from old previous prev before")
	toWords      = vocabularyOf("to new next after")
)

// A History is a table with the states that rows have had.
type History struct {
	Table *schema.Table
	// Lives has the states of each row of the sample that has entries, in their order.
	Lives [][]string
	// Unused says why it has no Lives.
	Unused string

	// The columns of an entry have the values of the targets of its row.
	columns, targets []string
	rows             []schema.Row
	// node is nil if another table lies between the entries and their rows.
	node *Node
	// partial says why the sample lacks entries.
	partial string
	// order has the columns that sort the entries.
	order []string
	// readings has the ways in which an entry may name states, and kinds the columns that may say what it is about.
	readings []reading
	kinds    []string
	// time is the column that dates an entry, or empty.
	time string
	// entries has those that tell the Lives, in their order, and chosen is their reading.
	entries []schema.Row
	chosen  reading
}

// A reading is a column with the new state and maybe one with the old, or a column with JSON.
type reading struct{ from, to, document string }

// findHistories samples the tables that may have the history of a node.
func (p *Plan) findHistories(n *Node) {
	chosen, isChosen := p.chosen[flagHistory][n.Table]
	named, _ := p.named(n.Table, chosen) // it has been checked
	for _, t := range p.tables {
		_, refused := p.chosen[flagWithout][t]
		wanted := t == named || !isChosen && isLog(t, n.Table)
		if t == n.Table || refused || !wanted {
			continue
		}
		links := p.links(t, n)
		if isCopy(t, n.Table, isChosen) {
			links = append(links, link{columns: n.Table.Key, targets: n.Table.Key})
		}
		log := p.follow(t, n, links)
		if log == nil {
			continue
		}
		p.addHistory(n, log, log)
		for _, details := range p.tables { // an entry may have a row for each column that it changes
			if details == t || !isLog(details, n.Table) {
				continue
			}
			if found := p.follow(details, log, p.links(details, log)); found != nil {
				p.addHistory(n, log, found)
			}
		}
	}
}

// addHistory takes a log of a node, and the table with its entries, which may be the log itself.
func (p *Plan) addHistory(n, log, entries *Node) {
	h := &History{Table: entries.Table, columns: log.columns, targets: log.targets, rows: entries.rows, partial: entries.partial}
	if entries != log {
		heads := groupedBy(log.rows, entries.targets)
		for _, entry := range h.rows {
			for _, head := range heads[valuesOf(entry, entries.columns)] {
				for _, c := range log.columns {
					entry[c] = head[c]
				}
			}
		}
	} else {
		h.node = log
	}
	h.describe()
	if len(h.readings) > 0 {
		n.histories = append(n.histories, h)
		p.consulted = append(p.consulted, log.Table, entries.Table)
	}
}

// isLog reports whether the name or the columns of a table suggest that it records what happened to the rows of another.
func isLog(t, of *schema.Table) bool {
	isLogWord := func(w string) bool {
		return historyWords.has(w) || statusWords.has(w) || strings.HasPrefix(w, "historical")
	}
	isTarget := func(c schema.Column) bool { return statusWords.in(c.Name) && toWords.in(c.Name) }
	return slices.ContainsFunc(besides(t.Name, words(of.Name)), isLogWord) || slices.ContainsFunc(t.Columns, isTarget)
}

// isCopy reports whether a log has the key of a table among its own columns.
func isCopy(log, of *schema.Table, chosen bool) bool {
	lacks := func(c string) bool { return log.Column(c) == nil || log.Column(c).Kind != of.Column(c).Kind }
	namedAfter := strings.Contains(plain(log.Name), lastWord(of.Name))
	return (chosen || namedAfter) && !slices.Equal(log.Key, of.Key) && !slices.ContainsFunc(of.Key, lacks)
}

// describe finds the columns by their names.
func (h *History) describe() {
	var from string
	var times []string
	for _, c := range h.Table.Columns {
		isState := c.Kind != schema.JSON && !isTime(c) && c.Kind != "" && (statusWords.in(c.Name) || len(besides(c.Name, fromWords, toWords, vocabulary{"value"})) == 0)
		switch {
		case slices.Contains(h.columns, c.Name):
		case isState && fromWords.in(c.Name):
			from = c.Name
		case isState:
			h.readings = append(h.readings, reading{to: c.Name})
		case c.Kind == schema.JSON || c.Kind == schema.Text && vocabularyOf("data payload change").ends(c.Name):
			h.readings = append(h.readings, reading{document: c.Name})
		case c.Kind == schema.Text && vocabularyOf("type name kind field attribute key event action").ends(c.Name):
			h.kinds = append(h.kinds, c.Name)
			h.readings = append(h.readings, reading{to: c.Name})
		case c.Kind == schema.Integer && vocabularyOf("sort seq sequence").in(c.Name):
			h.order = append(h.order, c.Name)
		case isTime(c) && historyWords.in(c.Name):
			times = slices.Insert(times, 0, c.Name)
		case isTime(c):
			times = append(times, c.Name)
		}
	}
	for i := range h.readings {
		h.readings[i].from = from
	}
	if key := h.Table.Key; len(key) > 0 && h.Table.Column(key[len(key)-1]).Kind == schema.Integer {
		h.order = append(h.order, key[len(key)-1])
	}
	h.time = cmp.Or(times...)
	h.order = slices.Concat(h.order, times, h.Table.Key)
}

// bestHistory tries each table in each reading, and takes the one whose entries most often end in the present state of their rows.
func (n *Node) bestHistory(status *axis) (best *History) {
	most := 0
	for _, h := range n.histories {
		entries := slices.Clone(h.rows)
		slices.SortStableFunc(entries, h.compare)
		for _, about := range h.selections(entries) {
			for _, r := range h.readings {
				if lives, agreeing := n.lives(status, h, about, r); agreeing > most && 5*agreeing >= 4*len(lives) {
					best, most, h.Lives = h, agreeing, lives
					h.entries, h.chosen = about, r
				}
			}
		}
	}
	if best != nil || len(n.histories) == 0 {
		return best
	}
	h := n.histories[0]
	h.Unused = "its entries do not end in the states of their rows"
	if len(h.rows) == 0 {
		h.Unused = cmp.Or(h.partial, "it has no entries for the sample")
	}
	return h
}

func (h *History) compare(a, b schema.Row) int {
	for _, c := range h.order {
		if order := schema.Compare(a[c], b[c]); order != 0 {
			return order
		}
	}
	return 0
}

// selections returns all entries, and those of each kind.
func (h *History) selections(entries []schema.Row) [][]schema.Row {
	all := [][]schema.Row{entries}
	for _, c := range h.kinds {
		byKind := map[string][]schema.Row{}
		for _, e := range entries {
			byKind[e[c]] = append(byKind[e[c]], e)
		}
		for _, kind := range slices.Sorted(maps.Keys(byKind)) {
			if len(byKind) <= maxStates {
				all = append(all, byKind[kind])
			}
		}
	}
	// With equal agreement, the narrower selection has fewer entries about other things.
	slices.SortStableFunc(all, func(a, b []schema.Row) int { return len(a) - len(b) })
	return all
}

// lives returns the lives that some entries tell, and how many of them end in the state of their row.
func (n *Node) lives(status *axis, h *History, entries []schema.Row, r reading) (lives [][]string, agreeing int) {
	byRow, entered := map[string][]string{}, map[string]bool{}
	for _, e := range entries {
		from, to := r.of(e, status.column)
		key := valuesOf(e, h.columns)
		if to == "" {
			continue
		} else if from != "" && len(byRow[key]) == 0 {
			byRow[key] = append(byRow[key], status.nameOf(from))
		} else if life := byRow[key]; from != "" && life[len(life)-1] != status.nameOf(from) {
			byRow[key] = append(life, Gap, status.nameOf(from))
		}
		byRow[key] = append(byRow[key], status.nameOf(to))
		entered[byRow[key][0]], entered[status.nameOf(to)] = true, true
	}
	for _, row := range n.rows {
		life := slices.Compact(byRow[valuesOf(row, h.targets)])
		if len(life) == 0 {
			continue
		}
		if first := status.initial; first != "" && !entered[first] { // the table logs only changes
			life = slices.Insert(life, 0, first)
		}
		lives = append(lives, life)
		if life[len(life)-1] == status.nameOf(row[status.column]) {
			agreeing++
		}
	}
	return lives, agreeing
}

// Gap stands in a life where entries are missing.
const Gap = ""

// of returns the states of an entry. JSON or YAML may have {"from": a, "to": b}, or the status column with [a, b] or with b.
func (r reading) of(entry schema.Row, status string) (from, to string) {
	if r.document == "" {
		return entry[r.from], entry[r.to]
	}
	var document map[string]any
	written := []byte(entry[r.document])
	if json.Unmarshal(written, &document) != nil && yaml.Unmarshal(written, &document) != nil {
		return "", ""
	}
	text := func(v any) string {
		switch v.(type) {
		case string, float64, int:
			return fmt.Sprint(v)
		}
		return ""
	}
	if pair, ok := document[status].([]any); ok && len(pair) == 2 {
		return text(pair[0]), text(pair[1])
	} else if to = text(document["to"]); to == "" && !fromWords.in(r.document) {
		return "", text(document[status])
	}
	return text(document["from"]), to
}
