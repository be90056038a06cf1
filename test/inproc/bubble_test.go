package inproc

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
)

// inBubble runs a test in a synctest bubble, in parallel with other tests. The time of a bubble
// advances only while all of its goroutines wait. So a busy machine makes the test slower, but
// causes no timeout that a free machine would not have.
func inBubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	alone(t, f)
}

// alone is inBubble for a test that decides itself whether it runs in parallel.
func alone(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// This cleanup runs last. Abandoned calls end by timers, and the time of a bubble stands still
		// once its function has returned.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		f(t)
	})
}

// pause is how long a writer waits between its calls. Without the pause some goroutine would always
// work, and the time of the bubble would stand still.
const pause = 10 * time.Millisecond

// requestIDOfBubble returns a UUIDv7 with the time of the caller's bubble, for tests in which the age of a request matters. The times of
// uuid.NewV7 never go back, so they are those of the bubble that is furthest ahead.
func requestIDOfBubble() string {
	id := uuid.New()
	binary.BigEndian.PutUint64(id[:8], uint64(time.Now().UnixMilli())<<16|0x7000)
	return id.String()
}

// part replaces a subtest, which a bubble does not allow.
type part struct {
	testing.TB
	name     string
	mu       sync.Mutex // guards cleanups: any goroutine of the part may add one
	cleanups []func()
}

// runPart runs a part of a test. After a part has failed, the next parts still run. The messages of
// a part begin with its name.
func runPart(t testing.TB, name string, f func(t testing.TB)) {
	t.Helper()
	p := &part{TB: t, name: name}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer p.clean()
		f(p)
	}()
	<-done
}

func (p *part) clean() {
	for i := len(p.cleanups) - 1; i >= 0; i-- {
		p.cleanups[i]()
	}
}

func (p *part) Name() string                { return p.TB.Name() + "/" + p.name }
func (p *part) prefixed(text string) string { return p.name + ": " + text }

func (p *part) Cleanup(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cleanups = append(p.cleanups, f)
}

func (p *part) FailNow() {
	p.Fail()
	runtime.Goexit()
}

func (p *part) Log(args ...any) {
	p.Helper()
	p.TB.Log(p.prefixed(fmt.Sprint(args...)))
}

func (p *part) Logf(format string, args ...any) {
	p.Helper()
	p.TB.Log(p.prefixed(fmt.Sprintf(format, args...)))
}

func (p *part) Error(args ...any) {
	p.Helper()
	p.TB.Error(p.prefixed(fmt.Sprint(args...)))
}

func (p *part) Errorf(format string, args ...any) {
	p.Helper()
	p.TB.Error(p.prefixed(fmt.Sprintf(format, args...)))
}

func (p *part) Fatal(args ...any) {
	p.Helper()
	p.TB.Error(p.prefixed(fmt.Sprint(args...)))
	p.FailNow()
}

func (p *part) Fatalf(format string, args ...any) {
	p.Helper()
	p.TB.Error(p.prefixed(fmt.Sprintf(format, args...)))
	p.FailNow()
}
