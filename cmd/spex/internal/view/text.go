package view

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/text/steptext"
)

// ShowTransition writes a step for people; an initialisation has no source.
func ShowTransition(from, action, to string) string { return steptext.Transition(from, action, to) }

// ShowUnapplied writes a held or lost step, which may name no action or no state.
func ShowUnapplied(action, state string) string {
	if state == "" {
		return steptext.Noun(action)
	}
	return strings.TrimSpace(steptext.Noun(action) + " to " + state)
}

// ModeCell colours the mode of a model: a model that learns judges no steps.
func ModeCell(mode string) cli.Cell {
	switch mode {
	case "sealed":
		return cli.Cell{Text: mode, Style: cli.Good}
	case "absent":
		return cli.Cell{Text: mode, Style: cli.Faint}
	default:
		return cli.Cell{Text: mode, Style: cli.Warn}
	}
}

// ShellWord quotes a name if a command line needs that.
func ShellWord(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:", r)
	}) {
		return strconv.Quote(name)
	}
	return name
}

// CountCell shows a count, faintly if it is 0.
func CountCell[N int64 | uint64](n N, s cli.Style) cli.Cell {
	if n == 0 {
		s = cli.Faint
	}
	return cli.Cell{Text: fmt.Sprint(n), Style: s}
}
