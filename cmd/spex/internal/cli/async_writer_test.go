package cli

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// reader is a pipe whose reader takes lines only while it is open, and that refuses them while it is broken.
type reader struct {
	mu     sync.Mutex // guards text and broken
	text   strings.Builder
	broken bool
	// gate has one element while the reader takes nothing. A sync.Mutex would stop the clock of synctest.
	gate chan struct{}
}

func (r *reader) Write(p []byte) (int, error) {
	r.stop()
	defer r.resume()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.broken {
		return 0, errors.New("broken pipe")
	}
	return r.text.Write(p)
}

func newReader() *reader { return &reader{gate: make(chan struct{}, 1)} }

func (r *reader) stop()   { r.gate <- struct{}{} }
func (r *reader) resume() { <-r.gate }

func (r *reader) breakPipe(broken bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broken = broken
}

func (r *reader) read() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

func lostLines(n int) []byte { return fmt.Appendf(nil, "%d lost\n", n) }

func put(t *testing.T, w *asyncWriter, format string, args ...any) {
	t.Helper()
	text := fmt.Sprintf(format, args...)
	if n, err := w.Write([]byte(text)); n != len(text) || err != nil {
		t.Errorf("Write(%.20q) = %d, %v", text, n, err)
	}
}

// TestReaderThatKeepsUp: a line is written when Write returns, so that a crash after it loses nothing.
func TestReaderThatKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader()
		w, want := newAsyncWriter(r, lostLines), ""
		for i := range 100 {
			put(t, w, "line %d\n", i)
			if want += fmt.Sprintf("line %d\n", i); r.read() != want {
				t.Fatalf("after line %d the reader has %q", i, r.read())
			}
		}
	})
}

// TestReaderThatStops: the writers lose 20 ms together, not a line once the reader is back.
func TestReaderThatStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader()
		w, begin, want := newAsyncWriter(r, lostLines), time.Now(), ""
		r.stop()
		var writers sync.WaitGroup
		for range 10 {
			writers.Go(func() {
				for range 100 {
					put(t, w, "an event\n")
				}
			})
		}
		writers.Wait()
		if took := time.Since(begin); took != patience {
			t.Errorf("1000 lines without a reader took %s, want %s", took, patience)
		}
		if w.Flush(time.Second) || time.Since(begin) != patience+time.Second {
			t.Errorf("Flush returned after %s without a reader", time.Since(begin)-patience)
		}
		r.resume()
		if !w.Flush(time.Second) {
			t.Error("the reader is back, and the lines are not written")
		}
		if n := strings.Count(r.read(), "an event\n"); n != 1000 || strings.Contains(r.read(), "lost") {
			t.Errorf("%d lines arrived, want 1000", n)
		}
		// The reader keeps up again, so Write waits for it again.
		want = r.read() + "more\n"
		if put(t, w, "more\n"); r.read() != want {
			t.Error("Write does not wait for a reader that is back")
		}
	})
}

// TestTooManyLines: the newest lines are kept, and a line says how many are missing where they would be.
func TestTooManyLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader()
		w := newAsyncWriter(r, lostLines)
		r.stop()
		put(t, w, "first\n") // is being written while the others wait
		const size, extra = 1 << 10, 7
		for i := range maxWaiting/size + extra {
			put(t, w, "%0*d\n", size-1, i)
		}
		r.resume()
		w.Flush(time.Second)
		got := strings.SplitAfter(r.read(), "\n")
		if got[0] != "first\n" || got[1] != fmt.Sprintf("%d lost\n", extra) || got[2] != fmt.Sprintf("%0*d\n", size-1, extra) {
			t.Errorf("the reader got %.30q, %.30q, %.30q", got[0], got[1], got[2])
		}
		if len(got) != 2+maxWaiting/size+1 {
			t.Errorf("the reader got %d lines", len(got)-1)
		}
		r.stop()
		put(t, w, "%s\n", strings.Repeat("x", 2*maxWaiting))
		put(t, w, "the end\n")
		r.resume()
		if w.Flush(time.Second); !strings.HasSuffix(r.read(), "x\nthe end\n") {
			t.Errorf("the last line is missing after a very long one: %q", r.read()[len(r.read())-20:])
		}
	})
}

// TestBrokenPipe: refused lines are counted until a reader takes one again.
func TestBrokenPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReader()
		w := newAsyncWriter(r, lostLines)
		put(t, w, "a\n")
		r.breakPipe(true)
		put(t, w, "b\n")
		put(t, w, "c\n")
		r.breakPipe(false)
		put(t, w, "d\n")
		put(t, w, "e\n")
		if want := "a\n2 lost\nd\ne\n"; r.read() != want {
			t.Errorf("the reader got %q, want %q", r.read(), want)
		}
		silent := newAsyncWriter(r, nil)
		r.breakPipe(true)
		put(t, silent, "f\n")
		r.breakPipe(false)
		if put(t, silent, "g\n"); !strings.HasSuffix(r.read(), "e\ng\n") {
			t.Errorf("without a text for lost lines, the reader got %q", r.read())
		}
	})
}
