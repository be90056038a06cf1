//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
)

// figures are the results of one measurement.
type figures struct {
	// rate is in steps a second, and the quantiles are in milliseconds.
	rate, p50, p99 float64
	// servers and client are the processor time of a step in microseconds: of all servers together, and of
	// the load generator.
	servers, client float64
	// bytes is what all servers together allocate for a step, 0 if unknown.
	bytes float64
	// idle is how many cores a server uses without a load.
	idle float64
	// The rest is known only for a countedLoad. entries and syncs are those of the logs for a step, and busiest is the processor
	// time of the busiest server over the mean.
	entries, syncs, busiest float64
	// checkpointed and compacted are the bytes of instances that checkpoints and compactions write for a step.
	checkpointed, compacted float64
	// queued is the mean time in milliseconds until an asynchronous call is answered. The quantiles say how long it held up its caller.
	queued float64
}

// String writes the figures for the log. On a quiet machine the heavy loads get nearly all cores.
func (f figures) String() string {
	if f.rate == 0 {
		return idleShare.format(idleShare.of(f)) + " " + idleShare.title
	}
	return fmt.Sprintf("%s a second, p50 %.2f ms, p99 %.2f ms, servers %.1f µs, client %.1f µs (%.1f cores), %.1f kB",
		thousands(f.rate), f.p50, f.p99, f.servers, f.client, f.rate*(f.servers+f.client)/1e6, f.bytes/1000)
}

// column is one of the figures.
type column struct {
	title  string
	of     func(figures) float64
	format func(float64) string
}

var (
	rate        = column{"steps a second", func(f figures) float64 { return f.rate }, thousands}
	p50         = column{"p50, ms", func(f figures) float64 { return f.p50 }, threeDigits}
	p99         = column{"p99, ms", func(f figures) float64 { return f.p99 }, threeDigits}
	serverTime  = column{"servers' processor time a step, µs", func(f figures) float64 { return f.servers }, threeDigits}
	clientTime  = column{"client's, µs", func(f figures) float64 { return f.client }, threeDigits}
	serverBytes = column{"servers allocate a step, kB", func(f figures) float64 { return f.bytes / 1000 }, threeDigits}
	idleShare   = column{"% of a core, each server", func(f figures) float64 { return 100 * f.idle }, threeDigits}
	logEntries  = column{"log entries a step", func(f figures) float64 { return f.entries }, threeDecimals}
	logSyncs    = column{"syncs a step", func(f figures) float64 { return f.syncs }, threeDecimals}
	busiest     = column{"busiest server / mean", func(f figures) float64 { return f.busiest }, threeDigits}
	queued      = column{"mean time in the client's queue, ms", func(f figures) float64 { return f.queued }, threeDigits}
)

// threeDigits writes a number with as many decimals as fit into three digits.
func threeDigits(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return thousands(v)
}

func threeDecimals(v float64) string { return fmt.Sprintf("%.3f", v) }

// thousands writes a number without decimals, and with commas.
func thousands(v float64) string {
	text := fmt.Sprintf("%.0f", v)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// cell is a place in the table.
type cell struct{ row, system string }

// results has the figures of each turn that did not fail.
type results map[cell]map[int]figures

func (r results) add(c cell, turn int, f figures) {
	if r[c] == nil {
		r[c] = map[int]figures{}
	}
	r[c][turn] = f
}

// spread writes the median of values, and their range if there are several.
func spread(values []float64, format func(float64) string) string {
	slices.Sort(values)
	n := len(values)
	switch n {
	case 0:
		return "-"
	case 1:
		return format(values[0])
	}
	return fmt.Sprintf("%s (%s to %s)", format(median(values)), format(values[0]), format(values[n-1]))
}

func median(values []float64) float64 {
	sorted, n := slices.Sorted(slices.Values(values)), len(values)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

func (r results) value(c cell, col column) string {
	var values []float64
	for _, f := range r[c] {
		if col.of(f) > 0 { // else it was not measured
			values = append(values, col.of(f))
		}
	}
	return spread(values, col.format)
}

// ratio divides a by b turn by turn, so that a slow minute of the machine counts against both.
func (r results) ratio(a, b cell, col column) string {
	var values []float64
	for turn, f := range r[a] {
		if divisor := col.of(r[b][turn]); divisor > 0 && col.of(f) > 0 {
			values = append(values, col.of(f)/divisor)
		}
	}
	return spread(values, threeDigits)
}

// tables writes the results in Markdown. Ratios are what the first system has, divided by what another has.
func (r results) tables(rows []row, systems []*system) string {
	var out []string
	counted := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.counted == nil })
	times := r.details(rows, systems, rate, p50, p99, serverTime, clientTime, serverBytes)
	counts := r.details(counted, systems, logEntries, logSyncs, busiest, queued)
	for _, lines := range [][][]string{r.summary(rows, systems), times, counts, r.withoutLoad(systems)} {
		if len(lines) > 1 {
			out = append(out, markdown(lines))
		}
	}
	return strings.Join(out, "\n")
}

// summary has the figures by which the main rows are judged.
func (r results) summary(rows []row, systems []*system) [][]string {
	head := []string{"load", "figure", systems[0].name}
	for _, s := range systems[1:] {
		head = append(head, systems[0].name+" / "+s.name)
	}
	lines := [][]string{head}
	for _, row := range rows {
		first, title := cell{row.name, systems[0].name}, row.title
		for _, col := range row.summary {
			line := []string{title, col.title, r.value(first, col)}
			for _, s := range systems[1:] {
				line = append(line, r.ratio(first, cell{row.name, s.name}, col))
			}
			lines, title = append(lines, line), ""
		}
	}
	return lines
}

func (r results) details(rows []row, systems []*system, columns ...column) (lines [][]string) {
	add := func(title, system string, text func(column) string) {
		line := []string{title, system}
		for _, col := range columns {
			line = append(line, text(col))
		}
		lines = append(lines, line)
	}
	add("load", "", func(col column) string { return col.title })
	for _, row := range rows {
		first, title := cell{row.name, systems[0].name}, row.title
		for _, s := range systems {
			c := cell{row.name, s.name}
			if row.name == idle || r[c] == nil {
				continue
			}
			add(title, s.name, func(col column) string { return r.value(c, col) })
			title = "" // in the first line of the load only
			if plain := (cell{row.plain, s.name}); r[plain] != nil {
				add("", "*ingest / --mode batch*", func(col column) string { return "*" + r.ratio(c, plain, col) + "*" })
			}
			if inOrder := (cell{row.inOrder, s.name}); r[inOrder] != nil && r[first] != nil {
				add("", "*"+first.system+" / "+s.name+" in order*", func(col column) string { return "*" + r.ratio(first, inOrder, col) + "*" })
			}
			if c != first && r[first] != nil {
				add("", "*"+first.system+" / "+s.name+"*", func(col column) string { return "*" + r.ratio(first, c, col) + "*" })
			}
		}
	}
	return lines
}

func (r results) withoutLoad(systems []*system) [][]string {
	lines := [][]string{{"without a load", idleShare.title}}
	for _, s := range systems {
		if c := (cell{idle, s.name}); r[c] != nil {
			lines = append(lines, []string{s.name, r.value(c, idleShare)})
		}
	}
	return lines
}

// markdown writes a table whose first line is its head.
func markdown(lines [][]string) string {
	var out strings.Builder
	for i, line := range lines {
		out.WriteString(strings.ReplaceAll("| "+strings.Join(line, " | ")+" |\n", "  ", " "))
		if i == 0 {
			out.WriteString(strings.Repeat("|---", len(line)) + "|\n")
		}
	}
	return out.String()
}
