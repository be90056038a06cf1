// Package jsonl is the source of spex ingest for JSON Lines: standard input or a file to its end, or
// a file that is followed across its rotations. A pattern stands for several files.
package jsonl

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/text/textin"
)

// MaxLineBytes is the highest Config.MaxLineBytes.
const MaxLineBytes = 64 << 20

// Config is the key jsonl of a mapping.
type Config struct {
	// File is a path, a pattern with * or ?, or "-" for standard input.
	File string `yaml:"file"`
	// Follow waits for more lines, also in the files that take the place of File.
	Follow bool `yaml:"follow"`
	// Rotated is a pattern for the former files, if they are not next to File with a number or date in their names.
	Rotated string `yaml:"rotated"`
	// MaxLineBytes is the size above which a line is a bad record. 0 means jsonrecords.DefaultMaxBytes.
	MaxLineBytes int `yaml:"max_line_bytes"`
	// SkipDuplicates makes equal lines one event, which counts once. The mapper does that, since it knows the time of the event.
	SkipDuplicates bool `yaml:"skip_duplicates"`
	// StateDir keeps what tells inputs apart, and how far File is stored. The default is below the user's home.
	StateDir string `yaml:"state_dir"`
}

// reader is the source.
type reader struct {
	Config
	source.Options
}

// New checks the configuration. It opens nothing.
func New(c Config, o source.Options) (source.Source, error) {
	_, badPattern := filepath.Match(c.Rotated, "")
	_, badFile := filepath.Match(c.File, "")
	switch {
	case c.File == "":
		return nil, errors.New(`jsonl has no file: give a path, or "-" for standard input`)
	case c.Follow && c.File == "-":
		return nil, errors.New("standard input is read until it is closed: leave out follow")
	case c.Rotated != "" && !c.Follow:
		return nil, errors.New("rotated is for a file that is followed: add follow: true")
	case isPattern(c.File) && badFile != nil:
		return nil, fmt.Errorf("file: %w", badFile)
	case badPattern != nil:
		return nil, fmt.Errorf("rotated: %w", badPattern)
	case c.MaxLineBytes < 0 || c.MaxLineBytes > MaxLineBytes:
		return nil, fmt.Errorf("max_line_bytes is %d, and must be 1 to %d", c.MaxLineBytes, MaxLineBytes)
	}
	c.MaxLineBytes = cmp.Or(c.MaxLineBytes, jsonrecords.DefaultMaxBytes)
	return &reader{c, o}, nil
}

// Read implements source.Source.
func (r *reader) Read(ctx context.Context, sink source.Sink) error {
	dir, err := r.stateDir()
	if err != nil {
		return err
	}
	ids := newPositions(dir, r.Log)
	defer ids.close()
	if r.Follow {
		return follow(ctx, r, dir, ids, sink)
	}
	if err := doubt(ctx, dir, sink); err != nil {
		return err
	}
	if !isPattern(r.File) {
		return r.readOnce(ctx, r.File, ids, sink)
	}
	files, err := steadily(func() ([]entry, error) { return matches(r.File), nil })
	if len(files) == 0 {
		return cmp.Or(err, fmt.Errorf("no file that has text matches the pattern %s", r.File))
	}
	for _, e := range files {
		if err := r.readOnce(ctx, e.path, ids, sink); err != nil {
			return err
		}
	}
	return nil
}

// recordOptions returns how records are read. A mapping that names Docker's field log, or only fields of Docker, gets those.
func (r *reader) recordOptions() jsonrecords.Options {
	isLog := func(keys []string) bool { return slices.Equal(keys, []string{"log"}) }
	isOwn := func(keys []string) bool { return keys[0] != "stream" && keys[0] != "time" && keys[0] != "attrs" }
	return jsonrecords.Options{MaxBytes: r.MaxLineBytes, KeepDocker: slices.ContainsFunc(r.Fields, isLog) || !slices.ContainsFunc(r.Fields, isOwn)}
}

// stateDir creates the directory of the mapping. It returns "" if the run must do without one.
func (r *reader) stateDir() (string, error) {
	if r.ReadOnly {
		return "", nil
	}
	base := r.StateDir
	if home := r.Getenv("HOME"); base == "" && home != "" {
		base = filepath.Join(cmp.Or(r.Getenv("XDG_STATE_HOME"), filepath.Join(home, ".local", "state")), "spex", "ingest")
	} else if other := cmp.Or(r.Getenv("XDG_STATE_HOME"), r.Getenv("LOCALAPPDATA")); base == "" && other != "" {
		base = filepath.Join(other, "spex", "ingest")
	}
	err := errors.New("there is no home directory")
	if base != "" {
		err = os.MkdirAll(filepath.Join(base, r.Name), 0o700)
	}
	switch {
	case err == nil:
		return filepath.Join(base, r.Name), nil
	case r.StateDir != "":
		return "", fmt.Errorf("state_dir: %w", err)
	}
	r.Log.Warn("without a state directory, inputs with the same first record are taken for one: set state_dir", "error", err)
	return "", nil
}

// readOnce reads an input to its end.
func (r *reader) readOnce(ctx context.Context, path string, ids *positions, sink source.Sink) error {
	if path == "-" {
		return r.readPipe(ctx, "stdin", path, ids, sink)
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Size() == 0 {
		return r.readPipe(ctx, path, path, ids, sink)
	}
	file, err := open(path)
	if err != nil {
		return fmt.Errorf("%s: %w", path, withoutPath(err))
	}
	defer file.close()
	fill := func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(file, 0, math.MaxInt64))
		return withoutPath(err)
	}
	for err = errRewind; errors.Is(err, errRewind); {
		ids.goOn(r.wholeInput(file), bookmark{})
		err = r.readText(ctx, path, file.Size(), fill, ids, sink)
	}
	endsLine, _ := file.has([]byte("\n"), file.Size()-1)
	return cmp.Or(err, ids.noteEnd(ctx, err != nil, !endsLine && !file.packed()))
}

// readPipe reads an input that can be read only once.
func (r *reader) readPipe(ctx context.Context, name, path string, ids *positions, sink source.Sink) error {
	ids.goOn(&input{path: name}, bookmark{})
	return r.readText(ctx, name, 0, func(w io.Writer) error { return r.copyTo(w, path) }, ids, sink)
}

// readText reads what fill writes. size is 0 for a pipe.
func (r *reader) readText(ctx context.Context, name string, size int64, fill func(io.Writer) error, ids *positions, sink source.Sink) error {
	sink.Report(source.Status{})
	// The end of ctx cannot interrupt the read of a pipe or a terminal, so that is left to a goroutine.
	pipe, filler := io.Pipe()
	defer pipe.Close()
	defer context.AfterFunc(ctx, func() { filler.CloseWithError(ctx.Err()) })()
	go func() { filler.CloseWithError(fill(filler)) }()
	var used, stored atomic.Int64
	var waits atomic.Bool
	if size == 0 { // a pipe may never end
		watching, stop := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer stop()
		watcher.Go(func() {
			for signal.Sleep(watching, pollEvery) == nil {
				if waits.Load() {
					source.Reached(sink, time.Now(), false)
				}
			}
		})
	}
	in, err := decoded(readerFunc(func(p []byte) (int, error) {
		ids.flush()
		at := used.Load()
		sink.Mark(func() { stored.Store(at) })
		if size > 0 {
			sink.Report(source.Status{Lag: max(size-stored.Load(), 0), LagUnit: source.Bytes})
		}
		waits.Store(true)
		n, err := pipe.Read(p)
		waits.Store(false)
		used.Add(int64(n))
		return n, err
	}))
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	records, prefix := jsonrecords.NewReader(in, r.recordOptions()), name+":"
	leading := leadingLines{sink: sink, over: size == 0} // a pipe may never bring a record
	for {
		rec, err := records.Next()
		bad, isBad := errors.AsType[*jsonrecords.Error](err)
		switch {
		case err == io.EOF:
			return leading.release(ctx, "")
		case err != nil && (!isBad || bad.Fatal):
			return cmp.Or(leading.release(ctx, ""), fmt.Errorf("%s: %w", name, err))
		}
		record, ok, err := ids.record(ctx, rec, bad, source.Place{Prefix: prefix, Number: int64(rec.Line)})
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if ok {
			if err := leading.put(ctx, record, bad); err != nil {
				return err
			}
		}
	}
}

func (r *reader) copyTo(w io.Writer, path string) error {
	in := r.Stdin
	if path != "-" {
		f, err := os.Open(path) // a named pipe blocks here
		if err != nil {
			return errors.Unwrap(err)
		}
		defer f.Close()
		in = f
	}
	_, err := io.Copy(w, in)
	return withoutPath(err)
}

func withoutPath(err error) error {
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return failure.Err
	}
	return err
}

var gzipMagic = []byte{0x1f, 0x8b}

// decoded unpacks gzip, and converts UTF-16, which is what PowerShell writes.
func decoded(raw io.Reader) (io.Reader, error) {
	in := bufio.NewReader(raw)
	start, err := in.Peek(2)
	switch {
	case err != nil && err != io.EOF:
		return nil, err
	case bytes.Equal(start, gzipMagic):
		return gzip.NewReader(in)
	case string(start) == "\xff\xfe", string(start) == "\xfe\xff":
		return textin.NewReader(in)
	}
	return in, nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
