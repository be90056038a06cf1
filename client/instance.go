package client

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// WriteOption is an option of Init, Transition and Delete alike.
type WriteOption interface {
	InitOption
	StepOption
	DeleteOption
}

// InitOption is an option of Init.
type InitOption interface{ applyInit(*stepCall) }

// StepOption is an option of Transition.
type StepOption interface{ applyStep(*stepCall) }

// DeleteOption is an option of Delete.
type DeleteOption interface {
	applyDelete(*spexv1.DeleteInstanceRequest)
}

type initOption func(*stepCall)

func (f initOption) applyInit(c *stepCall) { f(c) }

type requestIDOption string

func (o requestIDOption) applyInit(c *stepCall)                       { c.init.RequestId = string(o) }
func (o requestIDOption) applyStep(c *stepCall)                       { c.step.RequestId = string(o) }
func (o requestIDOption) applyDelete(r *spexv1.DeleteInstanceRequest) { r.RequestId = string(o) }

// WithRequestID sets the request id; without it the client generates a UUIDv7. The cluster
// applies calls with the same request id once, whichever programs send them. The id may be any
// text of up to 128 bytes, such as the id of a payment.
//
// The cluster remembers the request ids of an instance for 24 hours, the last 64 for longer, and
// never more than 1,024. Once the cluster has forgotten an id, it refuses a request with this id if
// the id is a UUIDv7, whose time shows its age. It treats any other forgotten id as a new one.
// Delete therefore accepts an id that is not a UUIDv7 only together with WithIncarnation.
func WithRequestID(id string) WriteOption { return requestIDOption(id) }

// StepOrInitOption is an option of Init and Transition.
type StepOrInitOption interface {
	InitOption
	StepOption
}

type eventTimeOption time.Time

func (o eventTimeOption) applyInit(c *stepCall) { o.applyStep(c) }
func (o eventTimeOption) applyStep(c *stepCall) {
	t := time.Time(o)
	c.setEventTime(t)
	c.unchecked = time.Time{}
	if fromOwnClock(t) {
		c.unchecked = t
	}
}

// WithEventTime sets when the step happened. Rules read this time. Deadlines pass by the clock of the cluster, but a
// step that arrives late withdraws the finding if its event time was in time.
//
// If the clock of this machine is wrong, the client corrects a time that comes from time.Now, also by way of Add. It sends any other
// time as it is, such as one from a database or a message, and one that has passed through UTC, In, Round or Truncate.
func WithEventTime(t time.Time) StepOrInitOption { return eventTimeOption(t) }

type verdictWaitOption time.Duration

func (o verdictWaitOption) applyInit(c *stepCall) { c.wait = verdictWait{true, time.Duration(o)} }
func (o verdictWaitOption) applyStep(c *stepCall) { c.wait = verdictWait{true, time.Duration(o)} }

// WithVerdictWait makes the call repeat its request, with the same request id, while the
// verdict is pending: for at most max, or until the deadline of the call when max is 0. If the
// verdict is still pending then, the call returns VERDICT_PENDING without an error, as it does
// without this option: the step is stored.
func WithVerdictWait(max time.Duration) StepOrInitOption { return verdictWaitOption(max) }

// WithInitialState begins the instance in this state instead of the specification's initial
// one.
func WithInitialState(state string) InitOption {
	return initOption(func(c *stepCall) { c.init.InitialState = state })
}

// WithMeta attaches data to the instance, up to 64 keys and 8 KiB. The call copies the map.
func WithMeta(meta map[string]string) InitOption {
	return initOption(func(c *stepCall) { c.init.Meta = maps.Clone(meta) })
}

// WithSpecVersion begins the instance with this version of the specification instead of the
// newest.
func WithSpecVersion(version uint64) InitOption {
	return initOption(func(c *stepCall) { c.init.SpecVersion = version })
}

// WithEventClock makes the event times of its steps decide whether the instance is in time. Only the transition timeout
// also passes by the clock of the cluster. It is for steps of the past.
func WithEventClock() InitOption {
	return initOption(func(c *stepCall) { c.init.EventClock = true })
}

// WithTimeResolution says that an instance with WithEventClock may have begun at any moment within d from its event time, as when only
// the date is known. The deadlines of its first state allow for that.
func WithTimeResolution(d time.Duration) InitOption {
	return initOption(func(c *stepCall) { c.init.DoubtMillis = uint32(min(max(d.Milliseconds()-1, 0), math.MaxUint32)) })
}

type stepOption func(*stepCall)

func (f stepOption) applyStep(c *stepCall) { f(c) }

// WithQuietUntil states that no further step of an instance with WithEventClock happened until t. So its deadlines
// before t have passed.
func WithQuietUntil(t time.Time) StepOption {
	return stepOption(func(c *stepCall) { c.step.QuietUntil = timestamppb.New(t) })
}

// WithVersion gives the step the version that it gave the row of its instance. Take the version while you hold the row, as with
// UPDATE ... RETURNING. Spex orders the steps of an instance by their versions, whatever their times say. Versions may skip
// numbers, and two steps with one version stay two steps. Without WithEventTime, the step gets the time of the call.
//
// It excludes WithPosition.
func WithVersion(version uint64) StepOption {
	return stepOption(func(c *stepCall) {
		c.step.Version = &version
		if c.step.EventTime == nil {
			WithEventTime(time.Now()).applyStep(c)
		}
	})
}

// WithData adds the values that rules read to the step, up to 16 fields and 1 KiB in all. Write a number like 59.90,
// a time in RFC 3339, and a duration like 90s. The call copies the map. Data reaches histories, backups and
// notifications: send no secrets. Format money from a decimal or from cents, because a float has rounding errors.
func WithData(data map[string]string) StepOption { return dataOption(data) }

type dataOption map[string]string

func (o dataOption) applyStep(c *stepCall) {
	if c.step.Data == nil {
		c.step.Data = maps.Clone(o)
	} else {
		maps.Copy(c.step.Data, o)
	}
}

type expectedSeqOption uint64

func (o expectedSeqOption) applyStep(c *stepCall) { c.step.ExpectedSeq = uint64(o) }

// WithExpectedSeq makes the cluster refuse the step with ErrSequenceMismatch unless the step
// gets this sequence number. The initialisation has seq 1, the first step seq 2.
func WithExpectedSeq(seq uint64) StepOption { return expectedSeqOption(seq) }

type afterOption []string

func (o afterOption) applyStep(c *stepCall) { c.step.After = append(c.step.After, o...) }

// WithAfter names the request ids of the steps that this step follows from, up to 16. Other
// programs may still be sending those steps, or the initialisation. The cluster then stores and
// holds this step. The step takes its place in the history once the named steps have arrived, or
// after the cause_timeout of the specification. Until then its response has Held set, no Seq, and
// the verdict VERDICT_PENDING, which is not an error. WithAfter cannot be used with
// WithExpectedSeq.
func WithAfter(requestIDs ...string) StepOption { return afterOption(requestIDs) }

type incarnationOption uint64

func (o incarnationOption) applyStep(c *stepCall) { c.step.Incarnation = uint64(o) }
func (o incarnationOption) applyDelete(r *spexv1.DeleteInstanceRequest) {
	r.Incarnation = uint64(o)
}

// StepOrDeleteOption is an option of Transition and Delete.
type StepOrDeleteOption interface {
	StepOption
	DeleteOption
}

// WithIncarnation applies the call only to this incarnation of the instance, not to a later one
// with the same id.
func WithIncarnation(incarnation uint64) StepOrDeleteOption { return incarnationOption(incarnation) }

// Init begins an instance of a specification. When the error policy rejects the verdict about
// the initialisation, Init returns the response together with a *DeviationError.
func (c *Client) Init(ctx context.Context, spec, id string, opts ...InitOption) (*spexv1.StepResponse, error) {
	return c.record(ctx, c.requests().init(spec, id, opts))
}

// completeInit applies the specification of a call that may begin an instance if no server has accepted it yet, and adds to
// the request what the client knows of the catalog by now.
func (c *Client) completeInit(ctx context.Context, sc stepCall) error {
	spec, version := sc.begins()
	if version == nil {
		return nil
	}
	if *version == 0 {
		if err := c.versions.applyOpen(ctx, spec, c.ApplySpecification); err != nil {
			return err
		}
		c.versions.pin(spec, version, new(bool))
	}
	if sc.init != nil {
		sc.init.MinCatalogIndex = c.CatalogIndex()
	} else {
		sc.step.MinCatalogIndex = max(sc.step.MinCatalogIndex, c.CatalogIndex())
	}
	return nil
}

// Transition records a step of an instance: the action, and the state that the instance is in
// afterwards. When the error policy rejects the verdict, Transition returns the response
// together with a *DeviationError; the step is stored all the same.
//
// One of action and state may be empty: the specification then determines it. The step of an instance that has not begun fails
// with ErrInstanceNotFound. With WithAfter(Begin), the cluster holds it instead.
func (c *Client) Transition(ctx context.Context, id, action, state string, opts ...StepOption) (*spexv1.StepResponse, error) {
	return c.record(ctx, c.requests().step(id, action, state, opts))
}

// Delete deletes an instance. An instance that does not exist is not an error;
// the response says whether there was one.
func (c *Client) Delete(ctx context.Context, id string, opts ...DeleteOption) (*spexv1.DeleteInstanceResponse, error) {
	req := c.requests().delete(id, opts)
	c.async.awaitCaughtUp(ctx, instanceKey{req.Namespace, req.Id})
	cl := call{name: "DeleteInstance", write: true, requestID: req.RequestId}
	resp, err := unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.DeleteInstanceRequest, spexv1.DeleteInstanceResponse] {
		return spexv1.NewInstanceServiceClient(ep.conn).DeleteInstance
	})
	return resp, c.opts.Handler.decide(ctx, Event{Operation: "Delete", ID: id}, err)
}

// ReadOption is an option of reads. A read is linearizable unless it has the option Stale.
type ReadOption func(*readCall)

// readCall collects the options of a read.
type readCall struct {
	consistency spexv1.Consistency
	minIndex    uint64
	pageSize    uint32
	newestFirst bool
	// namespace replaces that of the manager, for a step that another manager has queued.
	namespace string
}

// Stale lets any replica answer from the state that it has, which may be old.
func Stale() ReadOption {
	return func(r *readCall) { r.consistency = spexv1.Consistency_CONSISTENCY_STALE }
}

// MinIndex makes the replica wait until it has applied this log index, for example the
// StepResponse.Index of a step that the caller sent.
func MinIndex(index uint64) ReadOption { return func(r *readCall) { r.minIndex = index } }

// PageSize sets how many items one response carries, up to MaxPage. It does not change what an
// iteration yields.
func PageSize(n uint32) ReadOption { return func(r *readCall) { r.pageSize = n } }

// NewestFirst makes History begin with the last step.
func NewestFirst() ReadOption { return func(r *readCall) { r.newestFirst = true } }

// readOptions applies options.
func readOptions(opts []ReadOption) readCall {
	r := readCall{consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE}
	for _, o := range opts {
		o(&r)
	}
	return r
}

// Get reads an instance without its history.
func (c *Client) Get(ctx context.Context, id string, opts ...ReadOption) (*spexv1.GetInstanceResponse, error) {
	r := readOptions(opts)
	req := &spexv1.GetInstanceRequest{
		Namespace: cmp.Or(r.namespace, c.opts.Namespace), Id: id, Consistency: r.consistency, MinIndex: r.minIndex,
	}
	return unary(ctx, c, call{name: "GetInstance"}, req, func(ep *endpoint) rpc[spexv1.GetInstanceRequest, spexv1.GetInstanceResponse] {
		return spexv1.NewInstanceServiceClient(ep.conn).GetInstance
	})
}

// HistoryPage reads one page of the history of an instance. An empty token reads the first
// page; the next_page_token of a page reads the page after it.
func (c *Client) HistoryPage(ctx context.Context, id, token string, opts ...ReadOption) (*spexv1.GetHistoryResponse, error) {
	r := readOptions(opts)
	req := &spexv1.GetHistoryRequest{
		Namespace: cmp.Or(r.namespace, c.opts.Namespace), Id: id, Consistency: r.consistency, MinIndex: r.minIndex,
		PageSize: r.pageSize, PageToken: token, NewestFirst: r.newestFirst,
	}
	return unary(ctx, c, call{name: "GetHistory"}, req, func(ep *endpoint) rpc[spexv1.GetHistoryRequest, spexv1.GetHistoryResponse] {
		return spexv1.NewInstanceServiceClient(ep.conn).GetHistory
	})
}

// History yields the steps of an instance that the cluster still keeps, oldest first. It reads
// the next page when the loop needs it. An error ends the iteration.
func (c *Client) History(ctx context.Context, id string, opts ...ReadOption) iter.Seq2[*spexv1.Step, error] {
	return stepsOf(func(token string) (*spexv1.GetHistoryResponse, error) { return c.HistoryPage(ctx, id, token, opts...) })
}

// stepsOf yields the steps of a history page by page. An error ends it.
func stepsOf(page func(token string) (*spexv1.GetHistoryResponse, error)) iter.Seq2[*spexv1.Step, error] {
	return func(yield func(*spexv1.Step, error) bool) {
		for token := ""; ; {
			p, err := page(token)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, s := range p.GetSteps() {
				if !yield(s, nil) {
					return
				}
			}
			if token = p.GetNextPageToken(); token == "" {
				return
			}
		}
	}
}
