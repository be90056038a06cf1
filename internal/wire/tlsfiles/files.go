package tlsfiles

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pollEvery is how often Watch reads the files again.
	pollEvery = 10 * time.Second
	// warnBefore is how long before the end of a certificate the first warning is logged, and
	// warnEvery the pause between two warnings.
	warnBefore = 21 * 24 * time.Hour
	warnEvery  = 24 * time.Hour
)

// Options configure Files. The zero value is valid.
type Options struct {
	// Check returns an error if this side cannot use the set. It may be nil.
	Check func(*Set) error
	// Logger receives changes of the files, their mistakes, and certificates that end soon; nil
	// discards them.
	Logger *slog.Logger
	// Now is the clock; nil means time.Now.
	Now func() time.Time
}

// Files are the files of one side of TLS connections, and what they held when they last fitted
// together. It is safe for concurrent use.
type Files struct {
	names   Names
	opts    Options
	current atomic.Pointer[Set]

	// mu serialises Reload, and guards the fields below it.
	mu sync.Mutex
	// problem is the text of the mistake that was logged last, "" if the files are in use.
	problem string
	// read is when Reload last ran, and warned when it last warned of an end.
	read, warned time.Time
}

// Open reads the files. It returns an error if they do not fit together, but not for an expired
// certificate: the program can start, and use the next certificate as soon as it is there.
func Open(names Names, opts Options) (*Files, error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	f := &Files{names: names, opts: opts, read: opts.Now()}
	set, err := f.load()
	if err != nil {
		return nil, err
	}
	f.current.Store(set)
	f.warn(f.read)
	return f, nil
}

// Current returns the set that is in use.
func (f *Files) Current() *Set { return f.current.Load() }

// Ends returns when this side can no longer connect unless its files are replaced, and the file that ends then.
func (f *Files) Ends() (file string, at time.Time) { return f.Current().ends() }

// Alarms returns a sentence for each certificate in use that is about to end, or has ended.
func (f *Files) Alarms() []string { return f.Current().alarms(f.opts.Now()) }

func (f *Files) load() (*Set, error) {
	c, err := f.names.read()
	if err != nil {
		return nil, err
	}
	if old := f.current.Load(); old != nil && old.raw.equal(c) {
		return old, nil
	}
	set, err := f.names.parse(c)
	if err != nil {
		return nil, err
	}
	if f.opts.Check != nil {
		if err := f.opts.Check(set); err != nil {
			return nil, err
		}
	}
	return set, nil
}

// Reload reads the files again. If they do not fit together, or if their certificate is not valid
// while the former one is, the former set stays in use. Reload logs this once, and returns it.
func (f *Files) Reload() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.opts.Now()
	f.read = now
	old := f.current.Load()
	set, err := f.load()
	if err == nil && set != old && old.inTime(now) == nil {
		err = set.inTime(now)
	}
	if err != nil {
		if err.Error() != f.problem {
			f.problem = err.Error()
			f.opts.Logger.Error("the new TLS files cannot be used: the former ones stay in use until the files are right", "problem", err)
		}
		f.warn(now)
		return err
	}
	f.problem = ""
	if set != old {
		f.current.Store(set)
		f.warned = time.Time{}
		file, end := set.ends()
		f.opts.Logger.Info("new TLS files are in use", "certificate", f.names.Cert, "ca", f.names.CA, "first_to_end", file, "ends", end)
	}
	f.warn(now)
	return nil
}

// refresh calls Reload if the files were read longer ago than a time.
func (f *Files) refresh(age time.Duration) {
	f.mu.Lock()
	due := f.opts.Now().Sub(f.read) >= age
	f.mu.Unlock()
	if due {
		_ = f.Reload() // it has logged its error
	}
}

// warn logs that a certificate in use has expired or will soon. Open, or a caller that holds mu,
// calls it.
func (f *Files) warn(now time.Time) {
	file, end := f.current.Load().ends()
	if end.IsZero() || end.Sub(now) > warnBefore || !f.warned.IsZero() && now.Sub(f.warned) < warnEvery {
		return
	}
	f.warned = now
	if now.After(end) {
		f.opts.Logger.Error("a certificate has expired, and connections are refused: replace the file; the program reads it without a restart", "file", file, "ended", end)
		return
	}
	f.opts.Logger.Warn("a certificate ends soon: replace the file; the program reads it without a restart", "file", file, "ends", end)
}

// Watch reads the files again every ten seconds, and whenever again receives a value, until ctx
// ends. again may be nil.
func (f *Files) Watch(ctx context.Context, again <-chan struct{}) {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-again:
		case <-ctx.Done():
			return
		}
		_ = f.Reload() // it has logged its error
	}
}
