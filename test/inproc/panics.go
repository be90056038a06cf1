package inproc

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spexio/spex/internal/sys/panics"
)

// panicAlarm is a log handler that reports each panic which a node has recovered. Without it, a client's retry could hide the panic.
type panicAlarm struct {
	slog.Handler
	report func(text string)
}

// alarmed returns a logger that also reports panics. log may be nil.
func alarmed(log *slog.Logger, report func(text string)) *slog.Logger {
	if log == nil {
		return slog.New(panicAlarm{slog.DiscardHandler, report})
	}
	return slog.New(panicAlarm{log.Handler(), report})
}

func (a panicAlarm) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || a.Handler.Enabled(ctx, level)
}

func (a panicAlarm) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == panics.Message {
		var text strings.Builder
		for attr := range r.Attrs {
			fmt.Fprintf(&text, "\n%s", attr)
		}
		a.report(text.String())
	}
	if !a.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return a.Handler.Handle(ctx, r)
}

func (a panicAlarm) WithAttrs(attrs []slog.Attr) slog.Handler {
	return panicAlarm{a.Handler.WithAttrs(attrs), a.report}
}

func (a panicAlarm) WithGroup(name string) slog.Handler {
	return panicAlarm{a.Handler.WithGroup(name), a.report}
}

// panicked handles a panic that a node has recovered.
func (c *Cluster) panicked(node int, text string) {
	if c.opts.OnPanic != nil {
		c.opts.OnPanic(text)
		return
	}
	c.t.Errorf("node %d has recovered from a panic:%s", node, text)
}
