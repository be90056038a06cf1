package cli

import (
	"bufio"
	"context"
	"strings"
)

// AsksPeople reports whether the command can ask a person at a terminal.
func (a *App) AsksPeople() bool { return a.StdinTTY && a.StderrTTY }

// Confirm asks a question at a terminal, and returns true if the answer is yes. It returns an error
// only if ctx ends.
func (a *App) Confirm(ctx context.Context, question string) (bool, error) {
	Printf(a.Stderr, "%s [y/N] ", question)
	answer := make(chan string, 1)
	// A read from a terminal cannot be cancelled: after an interrupt this goroutine lives until the
	// process ends.
	go func() {
		line, _ := bufio.NewReader(a.Stdin).ReadString('\n')
		answer <- line
	}()
	select {
	case line := <-answer:
		if !strings.HasSuffix(line, "\n") {
			a.Notef("")
		}
		switch strings.ToLower(strings.TrimSpace(line)) {
		case "y", "yes":
			return true, nil
		}
		return false, nil
	case <-ctx.Done():
		a.Notef("")
		return false, ctx.Err()
	}
}
