//go:build !unix

package drill

import (
	"errors"
	"os"
	"os/exec"
)

// ownGroup does nothing on this system: an interrupt from the terminal may also reach the child.
func ownGroup(*exec.Cmd) {}

var errNoPause = errors.New("this system cannot pause a process: use --faults kill")

func (p *process) pause() error { return errNoPause }

func (p *process) resume() error { return errNoPause }

func (p *process) interrupt() error { return p.cmd.Process.Signal(os.Interrupt) }

func (p *process) end() error { return p.cmd.Process.Kill() }

func pauseProcess(*os.Process) error { return errNoPause }

func resumeProcess(*os.Process) error { return errNoPause }
