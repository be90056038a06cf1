package drill

import (
	"os/exec"
	"syscall"
)

// dieWithParent makes Linux end the child when this process is killed. Linux does so when the thread
// that started the child ends; Go ends only threads that a goroutine has locked.
func dieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL }
