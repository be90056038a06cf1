package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/spexio/spex/client"
)

// Defaults of Options.
const (
	// DefaultJudgeBudget is how long a call waits for its verdict before it returns
	// VERDICT_PENDING.
	DefaultJudgeBudget = 2 * time.Second
	// DefaultSnapshotBytes is how large the log grows before a snapshot replaces it.
	DefaultSnapshotBytes = 16 << 20
)

// Options configures Open. The zero value is a manager in memory.
type Options struct {
	client.ManagerOptions
	// Dir is the directory for the state: an empty one, or that of an earlier in-process
	// manager. Open creates it if necessary. Empty means in memory.
	// With a directory, instances are cached in about 50 MiB of memory, and a failing disk can end the process.
	Dir string
	// JudgeBudget is how long a call waits for its verdict before it returns
	// VERDICT_PENDING; 0 means DefaultJudgeBudget. The step is stored either way.
	JudgeBudget time.Duration
	// SnapshotBytes is how large the log on disk grows before a snapshot replaces it; 0
	// means DefaultSnapshotBytes.
	SnapshotBytes int64
	// Retention is how much history the manager keeps. It applies from Open on, even if
	// the directory was opened with another Retention before.
	Retention Retention
	// Now is the clock; nil means time.Now. Even if Now runs backwards, the time that
	// instances see does not. Several goroutines call Now concurrently.
	Now func() time.Time
}

// Open returns a manager that runs in this process. ctx bounds the reading of the
// directory.
func Open(ctx context.Context, opts Options) (client.Manager, error) {
	if opts.JudgeBudget < 0 || opts.SnapshotBytes < 0 {
		return nil, errors.New("local: Options.JudgeBudget or Options.SnapshotBytes is negative")
	}
	if err := opts.Retention.check(); err != nil {
		return nil, err
	}
	if opts.JudgeBudget == 0 {
		opts.JudgeBudget = DefaultJudgeBudget
	}
	if opts.SnapshotBytes == 0 {
		opts.SnapshotBytes = DefaultSnapshotBytes
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	var st storage = memory{}
	if opts.Dir != "" {
		disk, err := openDisk(opts.Dir, opts.Logger)
		if err != nil {
			return nil, fmt.Errorf("local: open %s: %w", opts.Dir, err)
		}
		st = disk
	}
	e, err := newEngine(ctx, opts, st)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("local: open: %w", err), st.close())
	}
	m, err := client.NewManager(e, opts.ManagerOptions)
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return m, nil
}
