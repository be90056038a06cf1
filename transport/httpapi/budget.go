package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/spexio/spex/internal/wire/capacity"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// uploadWeight is how many bytes of the budget one byte of a specification or model takes. The tree of a YAML document is
// 30 to 170 times as large as its text.
const uploadWeight = 32

// takeRoom holds room for the body of a request until ctx ends. A body of unknown length takes its room while it is read.
func (a *API) takeRoom(ctx context.Context, r *http.Request, body *boundedBody) error {
	weight := int64(1)
	if isUpload(r) {
		weight = uploadWeight
	}
	if r.ContentLength >= 0 {
		return refusalFor(a.cfg.Budget.Take(ctx, weight*min(r.ContentLength, body.limit)))
	}
	var read int64
	body.arrived = func(n int) error {
		before := read
		read += weight * int64(n)
		return refusalFor(a.cfg.Budget.Grow(ctx, before, read, weight*body.limit))
	}
	return nil
}

// refusalFor returns the error for the client. Its status tells the client to try again.
func refusalFor(err error) error {
	if errors.Is(err, capacity.ErrFull) {
		return statusError(http.StatusTooManyRequests, typesv1.Reason_REASON_QUEUE_FULL, "%v", err)
	}
	return err
}

// lineReader reads the lines of a stream. A long line has room in the budget until the next call of next or close.
type lineReader struct {
	ctx    context.Context
	budget *capacity.Budget
	body   *bufio.Reader
	// timeout bounds the time in which a long line arrives. Then cutOff makes the reads of body fail.
	timeout time.Duration
	cutOff  func()
	release func()
}

// next returns a line, which is valid until the next call. The last line may come with io.EOF.
func (l *lineReader) next() ([]byte, error) {
	l.close()
	piece, err := l.body.ReadSlice('\n')
	if !errors.Is(err, bufio.ErrBufferFull) {
		return piece, err
	}
	ctx, release := context.WithCancel(l.ctx)
	l.release = release
	late := time.AfterFunc(l.timeout, l.cutOff)
	defer late.Stop()
	line := slices.Clone(piece)
	for errors.Is(err, bufio.ErrBufferFull) {
		if len(line) >= MaxLine {
			return nil, bufio.ErrTooLong
		}
		piece, err = l.body.ReadSlice('\n')
		if full := l.budget.Grow(ctx, int64(len(line)), int64(len(line)+len(piece)), MaxLine); full != nil {
			return nil, full
		}
		line = append(line, piece...)
	}
	if !late.Stop() {
		return nil, fmt.Errorf("a line did not arrive within %v: send each line at once", l.timeout)
	}
	return line, err
}

func (l *lineReader) close() {
	if l.release != nil {
		l.release()
		l.release = nil
	}
}
