//go:build unix

package drill

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
)

// ownGroup keeps the signals of the terminal from the child. An interrupt is for the drill, which ends
// its processes itself.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// signal sends a signal to the process and to all processes that it has started, so that the children
// of a shell or a tool end and stop with it.
func (p *process) signal(s syscall.Signal) error {
	if !p.running() {
		return os.ErrProcessDone
	}
	err := syscall.Kill(-p.cmd.Process.Pid, s)
	if errors.Is(err, syscall.ESRCH) {
		return os.ErrProcessDone
	}
	return err
}

// pause suspends the process.
func (p *process) pause() error { return p.signal(syscall.SIGSTOP) }

// resume continues the process.
func (p *process) resume() error { return p.signal(syscall.SIGCONT) }

// interrupt asks the process to end.
func (p *process) interrupt() error { return p.signal(syscall.SIGINT) }

// end kills the process.
func (p *process) end() error { return p.signal(syscall.SIGKILL) }

// pauseProcess and resumeProcess are for processes that this program has not started.
func pauseProcess(p *os.Process) error  { return p.Signal(syscall.SIGSTOP) }
func resumeProcess(p *os.Process) error { return p.Signal(syscall.SIGCONT) }
