// Package ingest is the pipeline of spex ingest: it maps the records of a source to steps, stores them
// in Spex, and tells the source what is stored.
//
// # The books
//
// Each record is counted when the source hands it over, and gets one fate: it is passed on as steps, ignored on purpose, or unchecked.
// A record that has none when the call of the source ends is unaccounted, which is unchecked too. The counts go with the watermark, and
// the source confirms no unchecked record before Spex has its count. A record that is read again counts again,
// unless an earlier run has left its fingerprint in a memo.
//
// # Watermarks and memos
//
// Bad records, gaps and the reason why a source waits go with the watermark, so Spex knows of a gap before it gets a later record. A run
// over a finite input leaves the watermark of a run that followed its source. A memo is part of backups, and outlasts release and drop-slot.
//
// # Records that come again
//
// Comments, layout, source, on_bad_record, clock_skew and delay do not make a mapping another one. An instance that a second reading may not
// replace has read a record if it has one with the same time, action, state and data. Where that cannot be told, the step is out of order.
//
// # Records out of order
//
// An instance remembers the last 128 runs of positions that it has passed over. Another record at a position that was read shows by its
// action, its state, or the time of a record with an action. That needs an unchanged mapping, and no other step out of order; before the
// last position it also needs times and the whole history. It does not show in a record with begins or after, in an instance with held
// steps, or for an earlier position if the numbers start at 0.
//
// Times are compared with the steps of the same mapping, and with the last step of the instance. A time in the future counts as the time of
// its arrival. A step that is forbidden within a second of a later one is judged, since it may be a race.
package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/spexio/spex/internal/ingest/join"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// stopPatience is how long the steps that are read may take to be stored once a run is to end.
	stopPatience = 5 * time.Second
	// unusedAfter is how long after the first record a run warns of the parts of its mapping that found nothing.
	unusedAfter = 10 * time.Second
	// progressEvery is how often a run logs its counts, if they have changed.
	progressEvery = 30 * time.Second
	// A run logs badBurst bad records at once, and then one in badEvery.
	badBurst, badEvery = 10, time.Second
)

// Options configures a Pipeline.
type Options struct {
	Mapping *mapping.Mapping
	// Getenv, Stdin and Log are also those of the source.
	Getenv func(name string) string
	Stdin  io.Reader
	Log    *slog.Logger
	// Describe writes an error of Spex for people. nil means its own text.
	Describe func(error) string
	// Cluster stores the steps, in Namespace.
	Cluster   Cluster
	Namespace string
	// SetWatermark is that of the client. With nil, deadlines do not wait for the source.
	SetWatermark func(context.Context, *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error)
	// Memos keeps what the source remembers. With nil, it remembers nothing.
	Memos Memos
	// Relaying is needed if the source has steps.
	Relaying Relaying
	// MoreFollows keeps deadlines waiting at the end of the input.
	MoreFollows bool
	// ReadAgain reads the source from its start, and has Spex judge its instances anew.
	ReadAgain bool
	// Comparing is that of the source.
	Comparing source.Comparing
	// Look, in the place of Cluster, gets each step, and the source confirms nothing. Its error ends the run.
	Look func(source.Place, *spexv1.TransitionRequest) error
	// DryRun, with Look, also warns of what a real run would leave unchecked.
	DryRun bool
	// Specifications stand for those of a cluster, with Look.
	Specifications []*typesv1.Specification
	// Recorded, with Look, is read in the place of the mapping's source. It has a sample of the rows, and some of their changes.
	Recorded source.Source
	// Export, with Cluster, sorts a finished input, and gets what is not checked in the place of Log. It may be nil.
	Export *Export
}

// A Pipeline is one run of a mapping. Counts and Ready may be called concurrently with Run.
type Pipeline struct {
	Options
	progress *progress
	mark     *watermark
	source   source.Source
	// joiner is nil unless the mapping needs one.
	joiner *join.Joiner
	// ready is nil unless the source has steps.
	ready    *readySteps
	exchange exchange
	queue    *queue
	specs    specs
	// destination is known before the source begins to read.
	destination destination
	readings    readings
	// recognised is when the cluster was last found to be that.
	recognised atomic.Pointer[time.Time]
	// opened counts the news of gaps.
	opened    atomic.Int64
	skipped   skipped
	strays    *strayLosses
	books     books
	rereading rereading
	outdated  outdated
	// comparison is nil unless one is under way. It is for the goroutine of the source.
	comparison *comparison
	// number tells Spex which run the counts are of.
	number uint64
	// fail ends the run.
	fail   context.CancelCauseFunc
	failed context.Context
	badLog *rate.Limiter

	mapMu  sync.Mutex // guards mapper, misread and warned; it is taken before mu
	mapper *mapping.Mapper
	// misread is how many of its misread amounts the books have.
	misread int64
	// warned has the warnings about the mapping that are in the log.
	warned map[string]bool

	mu sync.Mutex // guards the fields below
	// counts lacks what the books have.
	counts  Counts
	counted countedRows
	// gaps counts those that the source does not know of.
	gaps      int
	gapReason string
	// reported is set once the source has reported its status.
	reported bool
	stall    stall
	// waits has, for each lane, for the start and for the memo, why it waits for Spex.
	waits [memoLane + 1]obstacle
	// said has when each reason to wait was last logged, in the present outage.
	said map[obstacleKind]time.Time
	// noted has the warnings of dropped.go that are in the log.
	noted map[string]bool
	// unlogged counts the bad records since the last one in the log.
	unlogged int
}

// New checks the source of the mapping, without any connection.
func New(o Options) (*Pipeline, error) {
	if o.Describe == nil {
		o.Describe = error.Error
	}
	p := &Pipeline{
		Options: o, queue: newQueue(), mapper: o.Mapping.NewMapper(), badLog: rate.NewLimiter(rate.Every(badEvery), badBurst),
		counts: Counts{Conformance: map[string]int64{}, Faults: Faults{}}, said: map[obstacleKind]time.Time{}, warned: map[string]bool{},
		noted: map[string]bool{}, readings: readings{mapping: o.Mapping, spans: map[string]span{}, owed: map[string]debt{}},
	}
	p.readings.severalStreams = o.Mapping.Source.Abilities().SeveralStreams && o.Export == nil
	var seeds []uint32
	switch {
	case !o.ReadAgain:
	case len(o.Mapping.Facts) > 0, o.Mapping.DatesRows(): // a seed that no run has had makes the source read the existing rows
		seeds = append(seeds, rand.Uint32())
	case !o.Mapping.Source.Abilities().ReadsAgain:
		return nil, errors.New(o.Mapping.Source.Abilities().InsteadOfAgain)
	default:
		p.readings.again = time.Now().UnixNano()
	}
	if o.Mapping.Source.Abilities().HasSteps {
		p.ready = &readySteps{p: p, holds: map[string]int{}}
	}
	p.number, p.strays = rand.Uint64(), newStrayLosses(p)
	p.books.clear(o.Mapping.IgnoredKeys())
	p.mark = newWatermark(p)
	p.specs = specs{cluster: o.Cluster, mapping: o.Mapping, log: o.Log, declare: p.declare, known: map[string]*typesv1.Specification{}, said: map[string]bool{}}
	for _, def := range o.Specifications {
		p.specs.use(def.GetName(), def)
	}
	if o.DryRun {
		for _, warning := range p.mapper.WithoutBegins() {
			o.Log.Warn(warning)
		}
	}
	options := source.Options{ReadOnly: o.Look != nil, Seeds: seeds, Expected: p.expected, Spares: spares{p}, Getenv: o.Getenv, Stdin: o.Stdin, Log: o.Log}
	if !options.ReadOnly {
		options.Destination, options.Comparing = &p.destination, o.Comparing
	}
	if o.Memos != nil {
		options.Memory = memory{p}
	}
	p.joiner = join.New(o.Mapping, output{p}, o.Log)
	if o.Recorded != nil {
		p.source = o.Recorded
		return p, nil
	}
	var err error
	p.source, err = o.Mapping.Open(options)
	return p, err
}

// Run ingests until the input or ctx ends. Both are no error if every step that was read is stored. It may be called once.
func (p *Pipeline) Run(ctx context.Context) error {
	for {
		err := p.run(ctx)
		if !errors.Is(err, errOtherCluster) {
			return err
		}
		switch resyncer, ok := p.source.(source.Resyncer); {
		case ok:
			p.Log.Warn(err.Error() + ". All rows will be read again")
			resyncer.Resync()
		case p.ready == nil: // a source of steps has nothing to read again, and reports a gap
			return errStartAgain
		}
		dropped := p.Counts().Waiting
		p.queue = newQueue()
		p.count(func(c *Counts) { c.Steps, p.waits = c.Steps-dropped, [memoLane + 1]obstacle{} })
	}
}

// run ingests into one cluster.
func (p *Pipeline) run(ctx context.Context) error {
	// The sink outlives ctx, so that what is read can still be stored and confirmed.
	p.failed, p.fail = context.WithCancelCause(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	defer running.Wait()
	defer p.fail(nil)
	reading, stop := context.WithCancel(ctx)
	defer stop()
	running.Go(func() {
		select {
		case <-p.failed.Done():
			stop()
		case <-reading.Done():
			if signal.Sleep(p.failed, stopPatience) == nil {
				p.fail(errGaveUp)
			}
		}
	})
	running.Go(func() { p.watch(p.failed) })
	p.progress = &progress{}
	if p.Look == nil {
		if err := p.awaitCluster(reading); err != nil || reading.Err() != nil {
			return err
		}
		former := formerIDs{cluster: p.Cluster, waits: func(err error) { p.noteWait(lanes, err) }, found: map[string]string{}}
		p.mapper.Stored = func(ids []string) string { return former.find(p.failed, ids) }
		running.Go(func() { p.watchCluster(p.failed) })
		running.Go(func() { p.outdated.watch(p.failed, p) })
		if p.ready != nil {
			running.Go(func() { p.ready.watchSpecs(p.failed) })
		}
		for i := range lanes {
			running.Go(func() { p.send(p.failed, i) })
		}
	}
	if namer, ok := p.source.(source.Namer); ok && p.Look == nil {
		namer.FindName(reading, receiver{sink{p}})
	}
	listed := p.recallListed(reading)
	mark := newWatermark(p)
	p.mark = mark
	var marking sync.WaitGroup
	if p.SetWatermark != nil {
		p.queue.confirmBy(mark.confirmations.pass)
		mark.begin(reading)
		marking.Go(func() { mark.keep(reading) })
	}
	var into source.Sink = sink{p}
	if p.joiner != nil {
		into = joinedSink{sink{p}, p.joiner}
		defer p.joiner.Close()
	}
	if p.ready != nil {
		into = receiver{sink{p}}
	}
	err := p.source.Read(reading, into)
	if err == nil && p.Export != nil {
		err = p.sendExport(reading)
	}
	whole := err == nil && reading.Err() == nil
	if err != nil {
		if reading.Err() != nil && errors.Is(err, reading.Err()) {
			err = nil
		}
		stop()
	}
	flushed := p.flush(p.failed)
	stop()
	marking.Wait()
	if p.readings.endsEarly() {
		p.noteGap(noteEndsEarly)
	}
	stored := whole && flushed == nil && context.Cause(p.failed) == nil
	if stored {
		p.noteReadUntil(time.Now())
	}
	ended := mark.end(context.WithoutCancel(ctx), stored && !p.MoreFollows, err)
	if listed != nil {
		listed.keep(context.WithoutCancel(ctx))
	}
	p.warnOfUnused()
	switch cause := context.Cause(p.failed); {
	case cause == errOtherCluster:
		return cause
	case err != nil && !errors.Is(err, errGaveUp):
		return err
	case cause != nil && cause != errGaveUp:
		return cause
	case flushed != nil:
		return unstored(p.Counts())
	}
	return ended
}

// unstored returns the error of a run that has stopped before Spex had all its steps.
func unstored(c Counts) error {
	while := ""
	if c.WaitsForShard != 0 {
		while = fmt.Sprintf(", while waiting for shard %d", c.WaitsForShard)
	}
	return fmt.Errorf("stopped with %d steps that may not be stored%s. They are not confirmed to the source, and count once when they are read again", c.Waiting, while)
}

var errGaveUp = errors.New("the run has stopped")

func (p *Pipeline) declare(name string, def *typesv1.Specification) []string {
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	return p.mapper.Declare(name, def)
}

func (p *Pipeline) expected(table, column string) source.Expectation {
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	return p.mapper.Expected(table, column)
}

// sink is the Pipeline as its source sees it.
type sink struct{ *Pipeline }

// Put implements source.Sink.
func (p sink) Put(ctx context.Context, r source.Record) error {
	if p.ReadAgain {
		p.rereading.saw(p.Mapping, &r)
	}
	p.books.receive()
	err := p.take(ctx, &r, func(m *mapping.Mapper) ([]*spexv1.TransitionRequest, error) { return m.Map(&r) })
	p.books.balance(0, err)
	return err
}

// awaitRoom returns when steps may be queued.
func (p *Pipeline) awaitRoom(ctx context.Context) error {
	if err := p.mark.tellGaps(ctx); err != nil {
		return err
	}
	return p.wait(ctx, p.queue.hasRoom)
}

// take counts a record, and passes on the steps that stepsOf makes of it.
func (p *Pipeline) take(ctx context.Context, r *source.Record, stepsOf func(*mapping.Mapper) ([]*spexv1.TransitionRequest, error)) error {
	if err := p.awaitRoom(ctx); err != nil {
		return err
	}
	p.specs.refresh(ctx)
	if err := p.mapRecord(r, stepsOf); err != nil {
		return err
	}
	return p.strays.dateUntimed(ctx)
}

func (p *Pipeline) mapRecord(r *source.Record, stepsOf func(*mapping.Mapper) ([]*spexv1.TransitionRequest, error)) error {
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	p.mapper.Outcome = mapping.Outcome{}
	steps, err := stepsOf(p.mapper)
	steps, withheld := p.withoutDoubtful(withMarks(steps, p.mapper.TakeLost()), r)
	p.mapper.Outcome.Withheld = withheld
	for _, warning := range p.mapper.TakeWarnings() {
		p.Log.Warn(warning, "place", mapping.PlaceOf(r))
	}
	counted := p.countRecord(r, steps, err)
	if ids := p.mapper.TakeMissed(); len(ids) > 0 {
		p.skipped.add(r.Position, ids...)
	}
	if err != nil {
		if hint := p.mapper.Hint(err); hint != "" {
			err = fmt.Errorf("%w (%s)", err, hint)
		}
		if err := p.badRecord(mapping.PlaceOf(r), err); err != nil {
			return err
		}
		p.Export.note(counted.instance, Unchecked{Place: r.Place, Spec: counted.spec, What: "bad record", Why: err.Error(), ListedAs: bad.reason()})
		if len(steps) == 0 && p.mapper.Outcome.MayBeOfAny() {
			p.strays.skip(r, p.mapper.Outcome.Nameless)
		}
	}
	p.strays.saw(r, steps)
	return p.pass(steps, r, p.mapper.Outcome.HasList)
}

// pass queues the steps and the marks of a record, or shows the steps to Look.
func (p *Pipeline) pass(steps []*spexv1.TransitionRequest, r *source.Record, hasList bool) error {
	if p.Export != nil {
		return p.Export.keep(steps, r, hasList)
	}
	judged, _ := splitMarks(steps)
	if p.Look == nil {
		p.readings.attach(steps, r, hasList)
		p.progress.saw(judged)
		p.queue.add(steps, r)
		return nil
	}
	for _, step := range judged {
		if step.Reading.GetWholeHistory() { // these fields only serve the choice of the earliest beginning
			step.FromState, step.After = "", nil
		}
		step.Reading = nil
		if err := p.Look(r.Place, step); err != nil {
			return err
		}
	}
	return nil
}

// Mark implements source.Sink.
func (p sink) Mark(stored func()) { p.queue.mark(stored) }

// Flush implements source.Sink.
func (p sink) Flush(ctx context.Context) error {
	if err := p.mark.tellGaps(ctx); err != nil {
		return err
	}
	if err := p.flush(ctx); err != nil {
		return err
	}
	return p.mark.tell(ctx, p.mark.confirmations.owed)
}

func (p *Pipeline) flush(ctx context.Context) error {
	if done, _ := p.queue.isEmpty(); done {
		return nil
	}
	return p.wait(ctx, p.queue.isEmpty)
}

// wait returns when a condition of the queue holds, or ctx or the run ends.
func (p *Pipeline) wait(ctx context.Context, condition func() (holds bool, changed <-chan struct{})) error {
	for {
		if p.failed.Err() != nil {
			return context.Cause(p.failed)
		} else if ctx.Err() != nil {
			return ctx.Err()
		}
		holds, changed := condition()
		if holds {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-p.failed.Done():
		}
	}
}

// badRecord logs a record that is skipped, or returns the error that stops the run.
func (p *Pipeline) badRecord(at string, why error) error {
	if p.Mapping.StopOnBadRecord {
		return fmt.Errorf("%s: %w; stopped by on_bad_record: stop", at, why)
	}
	if p.Export == nil {
		p.logBad(at, why)
	}
	return nil
}

func (p *Pipeline) logBad(at string, why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.badLog.Allow() {
		p.unlogged++
		return
	}
	args := []any{"place", at, "error", why}
	if p.unlogged > 0 {
		args, p.unlogged = append(args, "not_logged_before", p.unlogged), 0
	}
	p.Log.Warn("skipped a bad record", args...)
}
