package inputs

import (
	"fmt"
	"sync"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
)

// ShowProgress draws how much of a log has been read, if standard error is a terminal, until stop is called. stop may be called
// more than once.
func ShowProgress(a *cli.App, log *eventlog.Log) (stop func()) {
	return sync.OnceFunc(a.StartProgress(func() string { return ProgressLine(log.Progress()) }).Stop)
}

// ProgressLine is the line of ShowProgress.
func ProgressLine(done, total int64) string {
	if total <= 0 {
		return fmt.Sprintf("reading the log: %d MB", done>>20)
	}
	return fmt.Sprintf("reading the log %s %d%%", cli.ProgressBar(done, total), min(done, total)*100/total)
}
