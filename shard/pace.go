package shard

import (
	"errors"
	"io"
	"sync/atomic"
	"time"
)

const (
	// paceShare sets how much of the time a group spends on writing a snapshot:
	// 1/paceShare. It pauses for the rest, because a snapshot is not urgent, and encoding
	// and writing it take a processor and the disk from the commands of clients.
	paceShare = 4
	// paceMaxPause is the longest pause after one piece of a snapshot, however long the
	// piece took.
	paceMaxPause = 250 * time.Millisecond
	// lateFactor sets when a snapshot is late. A snapshot is due after a certain amount
	// of applied log (see Config.SnapshotBytes), and late after lateFactor times that
	// amount. Until the late snapshot is written, no group of the host pauses while it
	// writes a snapshot. That keeps the log bounded under a load for which paceShare
	// leaves too little time, and when many groups wait for their turn.
	lateFactor = 4
)

// snapshotTurns makes the groups of a host write their full snapshots one after the other:
// the catalog, and shards below feature.Disk. It is safe for concurrent use.
type snapshotTurns struct {
	// token holds a token while a group writes a snapshot.
	token chan struct{}
	// late counts the groups whose snapshot is late, including the group that writes.
	late atomic.Int32
	// replay chooses when the groups that store markers do so. They take no turns, and do not pause.
	replay *replay
}

func newTurns() *snapshotTurns {
	return &snapshotTurns{token: make(chan struct{}, 1), replay: &replay{limit: replayBytes, costs: map[*fsmAdapter]int64{}}}
}

// pacedWriter writes a snapshot and pauses after each piece. The pause is paceShare-1
// times as long as the time since the previous pause, in which the piece was encoded and
// written, but at most paceMaxPause. pacedWriter does not pause while a snapshot is late
// on its host. After stop is closed, it writes nothing: a large snapshot would hold up the
// end of its group, and a restart only reads a little more of the log without it.
type pacedWriter struct {
	w     io.Writer
	turns *snapshotTurns
	stop  <-chan struct{}
	// since is when the last pause ended.
	since time.Time
}

func newPacedWriter(w io.Writer, t *snapshotTurns, stop <-chan struct{}) *pacedWriter {
	return &pacedWriter{w: w, turns: t, stop: stop, since: time.Now()}
}

// errEnding is the error of a snapshot that was not finished.
var errEnding = errors.New("the group closes")

// Write writes a piece and then pauses.
func (p *pacedWriter) Write(b []byte) (int, error) {
	select {
	case <-p.stop:
		return 0, errEnding
	default:
	}
	n, err := p.w.Write(b)
	if err != nil {
		return n, err
	}
	if p.turns.late.Load() > 0 {
		p.since = time.Now()
		return n, nil
	}
	timer := time.NewTimer(min((paceShare-1)*time.Since(p.since), paceMaxPause))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.stop:
	}
	p.since = time.Now()
	return n, nil
}

// countingReader counts the bytes read from r.
type countingReader struct {
	r io.Reader
	n int64
}

// Read reads from r.
func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}
