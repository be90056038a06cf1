package drillkit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spexio/spex/internal/sys/bug"
)

// shownBytes is how much of a line FirstPanic returns. The line of a recovered panic has a whole stack.
const shownBytes = 400

// FirstPanic returns the beginning of the first line about a panic in the log of a node, or "" if there is none. It finds
// the panics that the node has recovered, and those that have halted a replica or ended the node.
func FirstPanic(log string) (string, error) {
	file, err := os.Open(log)
	if err != nil {
		return "", fmt.Errorf("search a log for panics: %w", err)
	}
	defer file.Close()
	lines := bufio.NewReader(file)
	for {
		line, err := lines.ReadString('\n')
		recovered := strings.Contains(line, bug.Err.Error())
		crashed := strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")
		switch {
		case recovered || crashed:
			return strings.ToValidUTF8(strings.TrimSpace(line[:min(len(line), shownBytes)]), ""), nil
		case errors.Is(err, io.EOF):
			return "", nil
		case err != nil:
			return "", fmt.Errorf("search %s for panics: %w", log, err)
		}
	}
}
