package drill

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
)

// seenProcess is what the system reports about a process.
type seenProcess struct {
	pid int
	// started is the start time of the process, in the format of the system. It distinguishes the
	// process from a later one with the same id.
	started string
	// state is the letter that ps shows: T for a stopped process, Z for a process that has ended and
	// for which its parent has not waited yet.
	state string
	// command is the program and its arguments.
	command []string
}

// errNoProcess means that no process has the id.
var errNoProcess = errors.New("no such process")

// lookup returns the process with an id. The error is errNoProcess if there is none, or if it has
// ended.
func lookup(pid int) (seenProcess, error) {
	return awaitCommand(func() (seenProcess, error) { return readProcess(pid) })
}

// execPatience is how long a process may be without a command line. A thread of the kernel never has one.
const execPatience = 2 * time.Second

// awaitCommand reads a process until it has a command line or has ended. Linux shows none while a
// process loads its program or exits, and the agent would take it for another program then.
func awaitCommand(read func() (seenProcess, error)) (p seenProcess, err error) {
	// After execPatience the process counts as it is.
	_, _ = await(execPatience, func() (bool, error) {
		if p, err = read(); err == nil && strings.HasPrefix(p.state, "Z") {
			p, err = seenProcess{}, errNoProcess
		}
		return err != nil || strings.Join(p.command, "") != "", nil
	})
	return p, err
}

// same reports whether p and q are the same process.
func (p seenProcess) same(q seenProcess) bool { return p.pid == q.pid && p.started == q.started }

// gone reports whether the process has ended, even if another process has its id now.
func (p seenProcess) gone() (bool, error) {
	now, err := lookup(p.pid)
	if errors.Is(err, errNoProcess) {
		return true, nil
	}
	return err == nil && !now.same(p), err
}

// standsStill reports whether the process is paused now. It returns an error if the process has ended.
func (p seenProcess) standsStill() (bool, error) {
	now, err := lookup(p.pid)
	return err == nil && now.same(p) && now.stopped(), err
}

// stopped reports whether the process was paused when p was read.
func (p seenProcess) stopped() bool {
	return strings.HasPrefix(p.state, "T") || frozen(p.pid)
}

// isServer reports whether the process is a Spex server.
func (p seenProcess) isServer() bool {
	return len(p.command) > 1 && strings.HasPrefix(filepath.Base(p.command[0]), "spex") &&
		(slices.Contains(p.command[1:], "server") || slices.Contains(p.command[1:], "dev"))
}

// isAgent reports whether the process is the agent of a drill. The command line of an agent contains
// words of the process that it breaks, so a search for these words finds both.
func (p seenProcess) isAgent() bool {
	i := slices.Index(p.command, "drill")
	return i >= 0 && i+1 < len(p.command) && p.command[i+1] == "agent"
}

// maxShownCommand is the largest number of characters that a message shows of a command line.
const maxShownCommand = 60

// String returns the process id and the beginning of the command line.
func (p seenProcess) String() string {
	command := []rune(strings.Join(p.command, " "))
	if len(command) > maxShownCommand {
		command = append(command[:maxShownCommand], '…')
	}
	return fmt.Sprintf("%d (%s)", p.pid, safetext.Visible(string(command)))
}

// lookEvery is the time between two checks of await.
const lookEvery = 20 * time.Millisecond

// await repeats a check, the function so, until the check returns true. If that takes longer than patience,
// await returns false and the error of the last check.
func await(patience time.Duration, so func() (bool, error)) (bool, error) {
	for deadline := time.Now().Add(patience); ; time.Sleep(lookEvery) {
		ok, err := so()
		if ok {
			return true, nil
		}
		if !time.Now().Before(deadline) {
			return false, err
		}
	}
}
