package shard

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/text/wording"
)

// progressEvery is how often the log says how far an activity is. It says nothing about a shorter one.
const progressEvery = 5 * time.Second

// activities has the long transfers of a group that are under way. It is safe for concurrent use.
type activities struct {
	logger *slog.Logger

	mu   sync.Mutex // guards list
	list []*activity
}

// activity is one transfer. One goroutine at a time calls its methods, except String.
type activity struct {
	of   *activities
	what string
	// total is the number of bytes, 0 if it is unknown. With about, it is an estimate.
	total int64
	about bool
	done  atomic.Int64
	attrs []any

	began, logged time.Time
}

// begin lists an activity until its end is called. what continues the words "the replica". attrs go into the log.
func (s *activities) begin(what string, total int64, about bool, attrs ...any) *activity {
	now := time.Now()
	a := &activity{of: s, what: what, total: total, about: about, attrs: attrs, began: now, logged: now}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, a)
	return a
}

// String describes the activities for people.
func (s *activities) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	texts := make([]string, len(s.list))
	for i, a := range s.list {
		texts[i] = a.what
		if p := a.progress(); p != "" {
			texts[i] += ": " + p
		}
	}
	return strings.Join(texts, "; ")
}

func (a *activity) progress() string {
	done, total := uint64(a.done.Load()), uint64(a.total)
	switch {
	case done == 0 && total == 0:
		return ""
	case total == 0 || done > total:
		return wording.Bytes(done) + " so far"
	case a.about:
		return wording.Bytes(done) + " of about " + wording.Bytes(total)
	}
	return fmt.Sprintf("%s of %s (%d %%)", wording.Bytes(done), wording.Bytes(total), 100*done/total)
}

func (a *activity) add(n int) {
	a.done.Add(int64(n))
	if now := time.Now(); now.Sub(a.logged) >= progressEvery {
		a.logged = now
		a.log("progress", a.progress())
	}
}

func (a *activity) log(attrs ...any) {
	a.of.logger.With(a.attrs...).Info("the replica "+a.what, attrs...)
}

// end removes the activity from the list. It may be called again. Whoever has the error reports it.
func (a *activity) end(err error) {
	a.of.mu.Lock()
	listed := slices.Contains(a.of.list, a)
	a.of.list = slices.DeleteFunc(a.of.list, func(b *activity) bool { return a == b })
	a.of.mu.Unlock()
	if listed && err == nil && a.logged.After(a.began) {
		a.log("progress", "done: "+wording.Bytes(uint64(a.done.Load())), "took", time.Since(a.began).Round(time.Second))
	}
}

// reader counts what is read from r, and fails once ctx has ended.
func (a *activity) reader(ctx context.Context, r io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, errEnding
		}
		n, err := r.Read(p)
		a.add(n)
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
