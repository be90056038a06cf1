package inputs

import (
	"bytes"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/text/safetext"
)

// LogOptions are the flags for the log of a node.
type LogOptions struct {
	Level, Format string
}

// Flags adds --log-level and --log-format to a command.
func (l *LogOptions) Flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.Level, "log-level", "info", "least `level` that is logged: debug, info, warn or error")
	cmd.Flags().StringVar(&l.Format, "log-format", "text", "`format` of the log: text or json")
}

// Logger returns a logger that writes to w.
func (l *LogOptions) Logger(w io.Writer) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.Level)); err != nil {
		return nil, cli.Usagef("--log-level %q: use debug, info, warn or error", l.Level)
	}
	opts := &slog.HandlerOptions{Level: level}
	switch l.Format {
	case "text":
		return slog.New(slog.NewTextHandler(w, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(safetext.JSONWriter(w), opts)), nil
	}
	return nil, cli.Usagef("--log-format %q: use text or json", l.Format)
}

// Detach makes the output of a server independent of its readers, and returns a logger for it.
func (l *LogOptions) Detach(a *cli.App) (*slog.Logger, error) {
	if _, err := l.Logger(io.Discard); err != nil {
		return nil, err
	}
	a.DetachCrashes()
	a.Detach(func(lines int) []byte {
		var line bytes.Buffer
		always := LogOptions{Level: "warn", Format: l.Format}
		if logger, err := always.Logger(&line); err == nil {
			logger.Warn("log lines are missing here: nothing read the log while they were written", "lines", lines)
		}
		return line.Bytes()
	})
	return l.Logger(a.Stderr)
}
