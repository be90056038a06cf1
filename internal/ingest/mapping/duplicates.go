package mapping

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// written returns what identical lines have in common. A shipper that reads a line again gives it another time of arrival, so the
// fields of a wrapper count only if the step has no time, or if they name the replica.
func (p *Mapper) written(step *spexv1.TransitionRequest, r *source.Record) (text string, nanos int64) {
	if p.inner == "" || step.EventTime == nil {
		return r.JSON, 0
	}
	return p.inner + jsonrecords.Value(r.JSON).Writer(), step.EventTime.AsTime().UnixNano()
}

// skipsDuplicates reports whether identical lines are one event.
func (p *Mapper) skipsDuplicates() bool {
	return p.m.Source.JSONL != nil && p.m.Source.JSONL.SkipDuplicates
}

// eventOfLine returns an id that the steps of identical lines share. Steps that take different values from the wrapper are different events.
func (p *Mapper) eventOfLine(step *spexv1.TransitionRequest, r *source.Record) string {
	text, nanos := p.written(step, r)
	line := []byte(text)
	if p.inner != "" {
		line = fmt.Appendf(line, "%d %q %q %q %q", nanos, step.FromState, step.Action, step.ToState, step.Data)
	}
	sum := sha256.Sum256(line)
	return hex.EncodeToString(sum[:16])
}

// recentLines has a line for each remainder of their hashes. So it remembers most of the last ten thousand lines, and some before them.
type recentLines [1 << 15]struct {
	sum uint64
	at  source.Position
}

// warnOfDuplicate looks at a record whose step nothing identifies. Without a time, equal lines may well be different events.
func (p *Mapper) warnOfDuplicate(step *spexv1.TransitionRequest, s *Step, r *source.Record) {
	if p.m.Source.JSONL == nil || s.time == nil || s.position != nil {
		return
	}
	if p.recent == nil {
		p.recent = new(recentLines)
	}
	text, nanos := p.written(step, r)
	sum := xxhash.Sum64String(text) + uint64(nanos)
	last := &p.recent[sum%uint64(len(p.recent))]
	if last.sum == sum && last.at != r.Position {
		p.warn(s.time, "a line is identical to an earlier one, also in its time, and both count: if it was written twice, give the source skip_duplicates: true")
	}
	last.sum = sum
	last.at = r.Position
}
