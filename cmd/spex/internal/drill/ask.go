package drill

import (
	"bufio"
	"context"
	"fmt"
	"io"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
)

// operator asks a person to break the nodes.
type operator struct {
	a     *cli.App
	names []string
	// lines holds at most one line: the first one that was typed since the channel was last empty. It is
	// closed at the end of the input.
	lines chan string
}

func newOperator(a *cli.App, names []string) *operator {
	o := &operator{a: a, names: names, lines: make(chan string, 1)}
	// A read from a terminal cannot be cancelled: the goroutine ends with the input or with the
	// process.
	go readLines(a.Stdin, o.lines)
	return o
}

// readLines sends the lines of in to the channel. It drops lines for which the channel has no room,
// since one line is enough to answer a question.
func readLines(in io.Reader, lines chan<- string) {
	defer close(lines)
	for s := bufio.NewScanner(in); s.Scan(); {
		select {
		case lines <- s.Text():
		default:
		}
	}
}

// Nodes implements drill.Breaker.
func (o *operator) Nodes() []string { return o.names }

// doing has the words for making and undoing each kind of fault.
var doing = map[drill.FaultKind][2]string{
	drill.Kill:    {"kill the process of %s with SIGKILL, and do not start it again", "start %s again"},
	drill.Pause:   {"pause the process of %s (SIGSTOP)", "let the process of %s continue (SIGCONT)"},
	drill.Isolate: {"cut %s off from the other nodes", "connect %s with the other nodes again"},
}

// Break implements drill.Breaker.
func (o *operator) Break(ctx context.Context, node string, kind drill.FaultKind) error {
	return o.ask(ctx, fmt.Sprintf(doing[kind][0], node))
}

// Mend implements drill.Breaker.
func (o *operator) Mend(ctx context.Context, node string, kind drill.FaultKind) error {
	return o.ask(ctx, fmt.Sprintf(doing[kind][1], node))
}

// ask prints a question and waits for Enter. It ignores an Enter from before the question, which
// belongs to an earlier question that was given up.
func (o *operator) ask(ctx context.Context, what string) error {
	select {
	case <-o.lines:
	default:
	}
	cli.Printf(o.a.Stderr, "drill: please %s, then press Enter: ", what)
	select {
	case _, ok := <-o.lines:
		if !ok {
			return fmt.Errorf("no answer to the request to %s: standard input has ended", what)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
