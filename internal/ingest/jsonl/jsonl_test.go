package jsonl

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
)

func TestMain(m *testing.M) {
	long.DiskInMemory()
	goleak.VerifyTestMain(m)
}

// store is a sink that drops what is not past the position of its stream, as Spex does.
type store struct {
	mu      sync.Mutex // guards the fields below
	next    map[string]uint64
	records []string
	places  []string
	bad     []string
	puts    int
	status  source.Status
	// blocked makes Put wait until it is closed. deaf makes records get lost, and no mark be called.
	blocked chan struct{}
	deaf    bool
}

func newStore() *store { return &store{next: map[string]uint64{}} }

func (s *store) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *store) Put(ctx context.Context, r source.Record) error {
	var blocked chan struct{}
	if s.with(func() { blocked = s.blocked }); blocked != nil {
		select {
		case <-blocked:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	s.with(func() {
		switch s.puts++; {
		case s.deaf:
		case r.Err != nil:
			s.bad = append(s.bad, fmt.Sprintf("%s: %v", filepath.Base(r.Place.String()), r.Err))
		case r.Position.Offset >= s.next[r.Position.Stream]:
			s.next[r.Position.Stream] = r.Position.Offset + 1
			s.records, s.places = append(s.records, r.JSON), append(s.places, filepath.Base(r.Place.String()))
		}
	})
	return nil
}

func (s *store) Mark(stored func()) {
	s.with(func() {
		if !s.deaf {
			stored()
		}
	})
}

func (s *store) Flush(context.Context) error { return nil }
func (s *store) Report(st source.Status)     { s.with(func() { s.status = st }) }

// into is a destination that has one standing for all other names.
type into struct {
	name   string
	others source.Standing
}

func (d into) String() string { return d.name }

func (d into) Since(earlier string) source.Standing {
	if earlier == d.name {
		return source.Same
	}
	return d.others
}

func options(in io.Reader) source.Options {
	return source.Options{
		Name: "m", Stdin: in, Log: slog.New(slog.DiscardHandler), Getenv: func(string) string { return "" }, Destination: into{"cluster/default", source.Elsewhere},
	}
}

func read(ctx context.Context, c Config, o source.Options, s *store) error {
	r, err := New(c, o)
	if err != nil {
		return err
	}
	return r.Read(ctx, s)
}

func packed(text []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.HuffmanOnly)
	_, _ = w.Write(text)
	_ = w.Close()
	return b.Bytes()
}

func numbered(from, to int) string {
	var b strings.Builder
	for n := from; n < to; n++ {
		fmt.Fprintf(&b, "{\"n\":%d}\n", n)
	}
	return b.String()
}

func TestLinesCountOnceAndInputsStayApart(t *testing.T) {
	const a, b, c = `{"a":1}`, `{"b":1}`, `{"c":1}`
	s, dir := newStore(), t.TempDir()
	for _, step := range []struct{ why, input, fresh string }{
		{"the first input", a + "\n" + b + "\n", a + b},
		{"the same again", a + "\n" + b + "\n", ""},
		{"its start", a, ""},
		{"as Windows saves it", "\ufeff" + a + "\r\n\r\nnoise\r\n" + b, ""},
		{"in UTF-16", "\xff\xfe" + strings.Join(strings.Split(a+"\n"+b+"\n", ""), "\x00") + "\x00", ""},
		{"packed", string(packed([]byte(a + "\n" + b))), ""},
		{"as an array", "[" + a + ",\n" + b + "]", ""},
		{"half a line more", a + "\n" + b + "\n" + c[:3], ""},
		{"grown", a + "\n" + b + "\n" + c, c},
		{"another with the same first line", a + "\n" + c + "\n" + b, c + b},
		{"that one again", a + "\n" + c + "\n" + b, ""},
		{"a third", a + "\n" + c + "\n" + c, c},
		{"the same lines in another order", b + "\n" + a, b + a},
		{"a long one", numbered(0, 5000), strings.ReplaceAll(numbered(0, 5000), "\n", "")},
		{"one that differs late", numbered(0, 4900) + a + "\n" + numbered(4901, 4902), a + `{"n":4901}`},
	} {
		s.records = nil
		if err := read(t.Context(), Config{File: "-", StateDir: dir}, options(strings.NewReader(step.input)), s); err != nil {
			t.Fatal(step.why, err)
		}
		if got := strings.Join(s.records, ""); got != step.fresh {
			t.Errorf("%s: %.100s counts, want %.100s", step.why, got, step.fresh)
		}
	}
}

func TestWithoutAStateDirectory(t *testing.T) {
	var log strings.Builder
	s := newStore()
	for range 2 {
		o := options(strings.NewReader(numbered(0, 3)))
		o.Log = slog.New(slog.NewTextHandler(&log, nil))
		if err := read(t.Context(), Config{File: "-"}, o, s); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.records) != 3 || !strings.Contains(log.String(), "set state_dir") {
		t.Error(s.records, log.String())
	}
}

func TestBadLinesHaveTheirPlace(t *testing.T) {
	s, input := newStore(), "[INFO] start\n{}\n"+`{"a":"`+strings.Repeat("x", 200_000)+"\"}\n\n42\n{\"a\":1}"
	if err := read(t.Context(), Config{File: "-", MaxLineBytes: 100}, options(strings.NewReader(input)), s); err != nil {
		t.Fatal(err)
	}
	if len(s.bad) != 3 || s.bad[1] != "stdin:3: the record has more than 100 bytes" || !slices.Equal(s.places, []string{"stdin:2", "stdin:6"}) {
		t.Errorf("%q, %q", s.bad, s.places)
	}
}

func TestSilentInputDoesNotKeepARun(t *testing.T) {
	in, w := io.Pipe()
	defer w.Close()
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		_, _ = io.WriteString(w, `{"half":`)
		stop()
	}()
	s := newStore()
	if err := read(ctx, Config{File: "-"}, options(in), s); !errors.Is(err, context.Canceled) || s.puts > 0 {
		t.Error(err, s.bad)
	}
}

func TestOldChecksumsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for i, name := range []string{"a.cursor", "b.sums", "c.sums", "d.sums", "e.sums"} {
		must(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 10), 0o600))
		must(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Unix(int64(i+1), 0)))
	}
	for _, c := range []struct {
		bytes       int64
		files, left int
	}{{100, 4, 5}, {100, 3, 4}, {15, 4, 3}, {0, 0, 2}} {
		prune(dir, c.bytes, c.files)
		if left, _ := os.ReadDir(dir); len(left) != c.left || left[0].Name() != "a.cursor" || left[len(left)-1].Name() != "e.sums" {
			t.Errorf("%+v leaves %v", c, left)
		}
	}
}

func must(t interface{ Fatal(...any) }, err error) {
	if err != nil {
		t.Fatal(err)
	}
}
