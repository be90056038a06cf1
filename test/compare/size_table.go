//go:build linux

package main

import (
	"math"
	"slices"
)

// aYear is the number of orders of the column that is calculated.
const aYear = 365 * ordersADay

// figure is a line of the table of sizes.
type figure struct {
	title, target string
	// proportional is set for a figure that grows with the orders.
	proportional bool
}

var (
	resident         = &figure{title: "resident memory at its peak, MiB", target: "1,536 at 10 million"}
	limitedResident  = &figure{title: "the same with `--memory-limit " + smallLimit + "`", target: "256 at 1 million"}
	diskEach         = &figure{title: "disk for an order, bytes", target: "900"}
	storeEach        = &figure{title: "… without the logs and the reserve"}
	storeAll         = &figure{title: "the stores of all orders, GB", proportional: true}
	restartTime      = &figure{title: "restart after SIGKILL under load, s of processor time", target: "5"}
	activeStep       = &figure{title: "a step of an active order, µs of processor time"}
	activeRatio      = &figure{title: "… as a multiple of the other build's", target: "1.15"}
	coldStep         = &figure{title: "a step of a cold order, µs of processor time"}
	coldRatio        = &figure{title: "… as a multiple of an active one", target: "5"}
	listTime         = &figure{title: "the console's list by state, s", target: "1 at 10 million"}
	backupTime       = &figure{title: "`spex backup create`, s", proportional: true}
	verifyTime       = &figure{title: "`spex backup verify`, s", proportional: true}
	restoreTime      = &figure{title: "`spex restore`, s", proportional: true}
	commandResident  = &figure{title: "resident memory of these commands, MiB"}
	restoredResident = &figure{title: "resident memory of the restored server, MiB"}
)

var sizeFigures = []*figure{
	resident, limitedResident, diskEach, storeEach, storeAll, restartTime, activeStep, activeRatio, coldStep, coldRatio, listTime,
	backupTime, verifyTime, restoreTime, commandResident, restoredResident,
}

// sizeCell is a place in the table. The other build has 0 orders.
type sizeCell struct {
	*figure
	orders int
}

// sizeResults has the value of each turn.
type sizeResults map[sizeCell][]float64

// values returns what was measured for a cell, or the ratios of that.
func (r sizeResults) values(f *figure, orders int) (values []float64) {
	active := r[sizeCell{activeStep, orders}]
	switch other, cold := r[sizeCell{activeStep, 0}], r[sizeCell{coldStep, orders}]; {
	case f == activeRatio && len(other) == len(active):
		for turn := range active {
			values = append(values, active[turn]/other[turn])
		}
	case f == coldRatio && len(active) > 0 && len(cold) > 0:
		values = []float64{cold[0] / median(active)}
	default:
		values = slices.Clone(r[sizeCell{f, orders}])
	}
	return values
}

// onPaper calculates a figure for aYear. One that is not proportional to the orders grows with their logarithm, as the depth
// of the store does: by what it grew between the two largest sizes.
func (r sizeResults) onPaper(f *figure, sizes []int) string {
	largest := sizes[len(sizes)-1]
	last := r.values(f, largest)
	switch {
	case len(last) > 0 && f.proportional:
		return threeDigits(median(last) * aYear / float64(largest))
	case len(last) == 0 || len(sizes) < 2 || len(r.values(f, sizes[len(sizes)-2])) == 0:
		return "-"
	}
	before := sizes[len(sizes)-2]
	growth := max(0, median(last)-median(r.values(f, before))) / math.Log(float64(largest)/float64(before))
	return threeDigits(median(last) + growth*math.Log(aYear/float64(largest)))
}

// table writes the figures that were measured in Markdown.
func (r sizeResults) table(sizes []int) string {
	head := []string{"orders", "target"}
	for _, size := range sizes {
		head = append(head, thousands(float64(size)))
	}
	lines := [][]string{append(head, thousands(aYear)+", on paper")}
	for _, f := range sizeFigures {
		line, measured := []string{f.title, f.target}, false
		for _, size := range sizes {
			values := r.values(f, size)
			line, measured = append(line, spread(values, threeDigits)), measured || len(values) > 0
		}
		if measured {
			lines = append(lines, append(line, r.onPaper(f, sizes)))
		}
	}
	return markdown(lines)
}
