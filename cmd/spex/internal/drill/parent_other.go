//go:build !linux

package drill

import "os/exec"

// dieWithParent does nothing on this system: if this process is killed, its children keep running.
func dieWithParent(*exec.Cmd) {}
