//go:build unix

package drill

import (
	"syscall"
	"testing"
)

// TestStartProcessInItsOwnGroup: an interrupt from the terminal goes to the process group of the
// drill, and must not reach its nodes.
func TestStartProcessInItsOwnGroup(t *testing.T) {
	p, err := startProcess("sleep", []string{"1000"}, "")
	if err != nil {
		t.Fatal(err)
	}
	defer p.kill()
	pid := p.cmd.Process.Pid
	if group, err := syscall.Getpgid(pid); err != nil || group != pid {
		t.Errorf("process %d is in group %d: %v", pid, group, err)
	}
}
