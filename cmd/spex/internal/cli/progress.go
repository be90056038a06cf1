package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
)

// progressEvery is how often the progress line is drawn.
const progressEvery = 200 * time.Millisecond

// progress repeatedly draws a line on a terminal, until Stop is called.
type progress struct {
	done chan struct{}
	// drawing has the goroutine that draws. Stop waits for it, so that nothing is drawn afterwards.
	drawing sync.WaitGroup
}

// StartProgress draws the result of line on stderr until Stop is called. It draws nothing if stderr is
// not a terminal.
func (a *App) StartProgress(line func() string) *progress {
	p := &progress{done: make(chan struct{})}
	if a.StderrTTY && a.Env("TERM") != "dumb" {
		p.drawing.Go(func() { p.draw(a.Stderr, line) })
	}
	return p
}

func (p *progress) draw(w io.Writer, line func() string) {
	const clear = "\r\x1b[K"
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			fmt.Fprint(w, clear+safetext.Visible(line()))
		case <-p.done:
			fmt.Fprint(w, clear)
			return
		}
	}
}

// Stop removes the line, and returns when no more is drawn.
func (p *progress) Stop() {
	close(p.done)
	p.drawing.Wait()
}

// ProgressBar returns a bar of 20 characters.
func ProgressBar(done, total int64) string {
	const width = 20
	full := int(min(done, total) * width / total)
	return "[" + strings.Repeat("=", full) + strings.Repeat(" ", width-full) + "]"
}
