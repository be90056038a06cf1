package nodelog

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// This file logs which shards a node leads, in one line when they have settled.

const (
	// settle is how long leaderships must stay unchanged before they are logged: many
	// of them move when a node starts or fails.
	settle = time.Second
	// maxShards is how many shards one line of the log names.
	maxShards = 32
)

// Leadership logs the shards that a node leads. Create one with NewLeadership.
type Leadership struct {
	log     *slog.Logger
	changed signal.Wake

	mu  sync.Mutex // guards led
	led map[uint32]bool
}

// NewLeadership returns a Leadership that writes to log.
func NewLeadership(log *slog.Logger) *Leadership {
	return &Leadership{log: log, changed: signal.NewWake(), led: map[uint32]bool{}}
}

// Set records whether the node leads a shard. It is safe for concurrent use.
func (l *Leadership) Set(shard uint32, leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leads == l.led[shard] {
		return
	}
	if delete(l.led, shard); leads {
		l.led[shard] = true
	}
	l.changed.Set()
}

// Run writes to the log until ctx ends.
func (l *Leadership) Run(ctx context.Context) {
	told := ""
	for {
		select {
		case <-l.changed:
		case <-ctx.Done():
			return
		}
		for settled := false; !settled; {
			timer := time.NewTimer(settle)
			select {
			case <-timer.C:
				settled = true
			case <-l.changed:
			case <-ctx.Done():
				timer.Stop()
				return
			}
			timer.Stop()
		}
		if count, shards := l.list(); shards != told {
			l.log.Info("the shards that this node leads have changed", "count", count, "shards", shards)
			told = shards
		}
	}
}

func (l *Leadership) list() (count int, shards string) {
	l.mu.Lock()
	ids := slices.Sorted(maps.Keys(l.led))
	l.mu.Unlock()
	var names []string
	for i, id := range ids {
		if i == maxShards {
			names = append(names, fmt.Sprintf("and %d more", len(ids)-i))
			break
		}
		names = append(names, fmt.Sprint(id))
	}
	return len(ids), strings.Join(names, " ")
}
