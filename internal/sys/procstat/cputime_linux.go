package procstat

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of the times in /proc/PID/stat. Linux uses 100 ticks a second for programs,
// whatever the kernel's own clock is.
const tick = 10 * time.Millisecond

// userField is the index of the time in user mode in /proc/PID/stat, counted from the state. The time
// in the kernel follows it.
const userField = 11

// ProcessorTime returns the processor time that a process has used since its start, in all its threads, without
// its children.
func ProcessorTime(pid int) (time.Duration, error) {
	file := fmt.Sprintf("/proc/%d/stat", pid)
	stat, err := os.ReadFile(file)
	if err != nil {
		return 0, fmt.Errorf("read the processor time of a process: %w", err)
	}
	used, err := parseStat(stat)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", file, err)
	}
	return used, nil
}

func parseStat(stat []byte) (time.Duration, error) {
	// The name of the program stands in brackets, and may contain spaces and brackets.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= userField+1 {
		return 0, fmt.Errorf("%d fields are too few", len(fields))
	}
	var used time.Duration
	for _, field := range fields[userField : userField+2] {
		ticks, err := strconv.ParseUint(field, 10, 48)
		if err != nil {
			return 0, err
		}
		used += time.Duration(ticks) * tick
	}
	return used, nil
}
