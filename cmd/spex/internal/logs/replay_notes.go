package logs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// replaySource is the name under which a replay tells the cluster what it could not check.
const replaySource = "spex-replay"

// doubtCount counts the cases whose result depends on how the log is read, which the cluster cannot know. It is safe for concurrent use.
type doubtCount struct {
	// prefix begins the id of each case.
	prefix string
	// input is a checksum of the name and the length of each case, and of the step that it continues. It identifies the log,
	// whichever columns are read.
	input atomic.Uint64
	// retimed counts the cases that keep the times of an earlier replay.
	retimed atomic.Int64

	mu    sync.Mutex // guards the fields below
	judge *logcheck.Judge
	// rivalled counts the cases that another column would change, by the sentence that names it.
	rivalled map[string]int64
	// rivalledCases counts each of these cases once, and example is the greatest of their ids.
	rivalledCases uint64
	example       string
}

// add looks at a case that was recorded.
func (d *doubtCount) add(c *caseRun) error {
	d.input.Add(xxhash.Sum64String(strings.TrimPrefix(c.Case.ID, d.prefix)) ^ uint64(len(c.Events)) ^ c.After<<32)
	if len(c.Rivals) == 0 && c.ZoneDoubt == "" {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	res, err := d.checkLocked(c.replayer, c.Case)
	if err != nil {
		return err
	}
	var questions []string
	for _, f := range res.Findings {
		if f.Kind == logcheck.Rivalled {
			questions = append(questions, f.Reason)
		}
	}
	if len(questions) == 0 && c.After > 1 {
		questions = c.replayer.reading.RivalsOfAPart(c.Case)
	}
	for _, question := range questions {
		d.rivalled[question]++
	}
	if len(questions) > 0 {
		d.rivalledCases++
		d.example = max(d.example, c.ID)
	}
	return nil
}

// gapsOf returns the gaps that explain faults of a case, which the cluster must know before it gets the steps.
func (d *doubtCount) gapsOf(r *replayer, c eventlog.Case) (logcheck.Gaps, error) {
	if !r.reading.MayHaveGaps(c) {
		return logcheck.Gaps{}, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	res, err := d.checkLocked(r, c)
	return res.Gaps, err
}

// checkLocked judges a case as log check does.
func (d *doubtCount) checkLocked(r *replayer, c eventlog.Case) (res logcheck.Result, err error) {
	if d.judge == nil {
		d.rivalled = map[string]int64{}
		if d.judge, err = logcheck.NewJudge(r.reading); err != nil {
			return res, err
		}
	}
	return d.judge.Check(c, r.clock.end), nil
}

// store adds the cases that another column would change to the cluster's list of what was not checked. If there are none, and the
// user has chosen columns, it clears what earlier replays of the log have added. Call it after the run.
func (d *doubtCount) store(ctx context.Context, c *client.Client, specName string, chosen bool) error {
	count := &spexv1.RecordCount{Spec: specName, Reason: ledger.RivalColumn.String(), Input: d.input.Load(), Count: d.rivalledCases}
	records := &spexv1.SourceRecords{Counts: []*spexv1.RecordCount{count}}
	req := &spexv1.SetWatermarkRequest{Source: replaySource, Records: records}
	switch {
	case d.rivalledCases > 0:
		question := slices.Sorted(maps.Keys(d.rivalled))[0]
		count.Instance = d.example
		count.Detail = provenance.Clean(question, api.MaxSourceReasonBytes)
		req.Run = xxhash.Sum64String(d.prefix) // a replay that is repeated counts once
	case chosen && d.retimed.Load() == 0:
		records.ReadAgain = []uint64{count.Input}
	default:
		return nil
	}
	if _, err := c.SetWatermark(ctx, req); err != nil {
		return fmt.Errorf("update the list of what was not checked: %w", err)
	}
	return nil
}

// misfitCount counts the cases that were not stored, since they do not go on after the steps of their instances. It is safe for
// concurrent use.
type misfitCount struct {
	// input is a checksum of the name and the length of each case. It identifies the log, whatever its prefix.
	input, count atomic.Uint64
}

// add looks at a case that was played. name is its id without the prefix.
func (m *misfitCount) add(name string, events int, fits bool) {
	m.input.Add(xxhash.Sum64(fmt.Appendln(nil, name, events)))
	if !fits {
		m.count.Add(1)
	}
}

// store adds the misfits to the cluster's list of what was not checked. If there are none, it clears what earlier replays of the log have
// added. Call it after the run.
func (m *misfitCount) store(ctx context.Context, c *client.Client, specName string) error {
	count := &spexv1.RecordCount{Spec: specName, Reason: ledger.RefusedRecord.String(), Input: m.input.Load(), Count: m.count.Load()}
	records := &spexv1.SourceRecords{Counts: []*spexv1.RecordCount{count}}
	req := &spexv1.SetWatermarkRequest{Source: replaySource, Records: records}
	if count.Count == 0 {
		records.ReadAgain = []uint64{count.Input}
	} else {
		count.Detail = "An export does not go on after the stored steps of an instance. Replay it again to see the lines."
		req.Run = count.Input // a replay that is repeated counts once
	}
	if _, err := c.SetWatermark(ctx, req); err != nil {
		return fmt.Errorf("update the list of what was not checked: %w", err)
	}
	return nil
}

// repeatCount adds up the rows that repeat a state. It is safe for concurrent use.
type repeatCount struct {
	mu  sync.Mutex // guards sum
	sum logcheck.Repeats
}

func (c *repeatCount) add(r logcheck.Repeats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum.Add(r)
}

func (c *repeatCount) get() logcheck.Repeats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}

// noteReading says how the log was read, unless that is what the flags say. Call it after the run.
func (r *replayer) noteReading(a *cli.App) {
	if r.reading.Decided() {
		a.Notef("reading %s, as that fits %s", r.reading, r.spec)
	}
	if note := r.reading.Note(); note != "" {
		a.Notef("%s", note)
	}
	for _, why := range slices.Sorted(maps.Keys(r.doubts.rivalled)) {
		a.Warnf("%s not checked: %s", cli.Plural(r.doubts.rivalled[why], "instance"), why)
	}
}

// noteCases tells about the cases that did not begin in this log.
func (r *replayer) noteCases(a *cli.App) {
	if n := r.adopted.Load(); n > 0 {
		a.Notef("adopted %s that began before the log", cli.Plural(n, "instance"))
	}
	if n := r.repeated.Load(); n > 0 {
		a.Notef("the instances had %s already: none is stored twice", cli.Plural(n, "step"))
	}
	if n := r.shifted.Load(); n > 0 {
		a.Warnf("nothing was stored for %s with the steps of an earlier replay at later times: if these are new steps, give --continue", cli.Plural(n, "instance"))
	}
	if n := r.doubts.retimed.Load(); n > 0 {
		a.Warnf("%s kept the times of an earlier replay, which differ from those of this log: to check these times, replay with another --prefix", cli.Plural(n, "instance"))
	}
}
