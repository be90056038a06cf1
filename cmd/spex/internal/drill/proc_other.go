//go:build !linux

package drill

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// startWords is how many words ps prints for a start time, such as Mon Jan 2 15:04:05 2006.
const startWords = 5

// readProcess asks ps, because this system may have no /proc.
func readProcess(pid int) (seenProcess, error) {
	out, err := exec.Command("ps", "-o", "lstart=", "-o", "stat=", "-o", "command=", "-p", strconv.Itoa(pid)).Output()
	var none *exec.ExitError
	if errors.As(err, &none) && len(out) == 0 {
		return seenProcess{}, errNoProcess
	}
	if err != nil {
		return seenProcess{}, fmt.Errorf("ask ps about process %d: %w", pid, err)
	}
	words := strings.Fields(string(out))
	if len(words) <= startWords+1 {
		return seenProcess{}, fmt.Errorf("ps printed too little about process %d: %q", pid, out)
	}
	return seenProcess{pid: pid, started: strings.Join(words[:startWords], " "), state: words[startWords], command: words[startWords+1:]}, nil
}

// frozen returns false: this system has no control groups.
func frozen(int) bool { return false }
