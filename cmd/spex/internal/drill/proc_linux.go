package drill

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// startField is the index of the start time in /proc/PID/stat, counted from the state.
const startField = 19

// readProcess reads /proc.
func readProcess(pid int) (seenProcess, error) {
	dir := fmt.Sprintf("/proc/%d/", pid)
	stat, err := os.ReadFile(dir + "stat")
	if err != nil {
		return seenProcess{}, processError(err)
	}
	// The name of the program stands in brackets, and may contain spaces and brackets.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= startField {
		return seenProcess{}, fmt.Errorf("%sstat has %d fields, which is too few", dir, len(fields))
	}
	command, err := os.ReadFile(dir + "cmdline")
	if err != nil {
		return seenProcess{}, processError(err)
	}
	return seenProcess{
		pid: pid, state: fields[0], started: fields[startField],
		command: strings.Split(strings.TrimRight(string(command), "\x00"), "\x00"),
	}, nil
}

// processError returns errNoProcess for the errors that the files of an ended process give.
func processError(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return errNoProcess
	}
	return err
}

// frozen reports whether the control group of a process is frozen, as by 'docker pause' and 'systemctl
// freeze'. The state of the process does not show that.
func frozen(pid int) bool {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(groups)) {
		if group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
				events, err := os.ReadFile(filepath.Join(root, group, "cgroup.events"))
				if err == nil && strings.Contains(string(events), "frozen 1") {
					return true
				}
			}
		}
	}
	return false
}
