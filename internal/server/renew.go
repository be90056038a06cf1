package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// podLine begins the last line of removedFile. It names the pod in which the node learned of its removal.
const podLine = "pod "

// renew renames the data directory of a removed node, so that this server joins as a new node. Only a later pod does that:
// after a StatefulSet has shrunk and grown again, it gets the volume of a node that the cluster has forgotten. The pod
// that was removed must not come back by itself, or the cluster would never shrink.
func renew(dir, pod string) error {
	if pod == "" {
		return nil
	}
	mark, err := os.ReadFile(filepath.Join(dir, removedFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(mark)), "\n")
	before, known := strings.CutPrefix(lines[len(lines)-1], podLine)
	if !known || before == pod {
		return nil
	}
	aside := filepath.Clean(dir) + ".removed-" + before
	if err := os.Rename(dir, aside); err != nil {
		return fmt.Errorf("put the data of the removed node aside: %w: --data-dir must be a directory on the volume, not the volume itself", err)
	}
	return nil
}
