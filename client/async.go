package client

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Defaults of the fields of Async.
const (
	// DefaultAsyncBuffer is how many queued calls may wait for an answer.
	DefaultAsyncBuffer = 1024
	// DefaultAsyncWorkers is how many calls the client sends at the same time.
	DefaultAsyncWorkers = 256
	// DefaultMaxDirBytes is the maximum size of the files in Async.Dir, enough for about 500,000
	// steps.
	DefaultMaxDirBytes = 64 << 20
	// MinDirBytes is the smallest Async.MaxDirBytes.
	MinDirBytes = 1 << 20
	// DefaultBeginWait is how long a step waits for the beginning of its instance.
	DefaultBeginWait = 2 * time.Minute
)

// ErrFull is returned by InitAsync and TransitionAsync when there is no room for the call. Without
// Async.Dir, the buffer is full, and either no server takes calls or Async.FailWhenFull is set. With
// Async.Dir, its files have reached Async.MaxDirBytes. The call was not queued.
var ErrFull = errors.New("client: the buffer of asynchronous calls is full")

// Async configures InitAsync and TransitionAsync.
type Async struct {
	// Buffer is how many queued calls may wait for an answer; 0 means DefaultAsyncBuffer. With a
	// Dir, MaxDirBytes limits the calls instead.
	Buffer int
	// Workers is how many instances may have a call in flight at the same time. 0 means
	// DefaultAsyncWorkers, or four times as many with a Dir: after an outage the client must
	// send the waiting calls faster than new ones come.
	Workers int
	// FailWhenFull makes a call return ErrFull at once when the buffer is full. Without it, the
	// call waits for room as long as servers answer.
	FailWhenFull bool
	// OnError is called for every call that failed, including calls that were not sent, and for
	// every step that the error policy rejects, unless the Handler overrides the error. Event.Err
	// is the error that the Handler returned, or the original error if there is no Handler; it is
	// never nil. Many goroutines call OnError concurrently. If OnError is nil, only the Handler
	// learns of failures.
	OnError func(*Event)

	// Dir is a directory that keeps calls until a server answers them, through outages,
	// restarts and crashes of the program. The client creates it. Only one manager at a time
	// may use it. Empty means none.
	//
	// With a Dir no call waits for room or for the disk. The client writes an unanswered call
	// after a twentieth of a second, and syncs it after a second. A call that is not written
	// yet is lost when the program is killed, and one that is not synced yet may be lost when
	// the machine goes down. After the next start the client sends the stored calls before any
	// new call of their instances, and the Handler learns of their failures and deviations.
	// After a crash the Handler may receive a step again.
	//
	// The directory also keeps the calls that a server refused for good (see ReadRefused), and the id of its
	// cluster. Calls wait while another cluster is at the addresses, until a backup is restored into it
	// or Client.AcceptCluster is called.
	Dir string
	// MaxDirBytes is the maximum size of the waiting calls in Dir. It must be at least
	// MinDirBytes; 0 means DefaultMaxDirBytes. When the files reach it, calls return ErrFull.
	// Waiting calls take about three times as much memory as disk space.
	// Allow twice MaxDirBytes on the disk.
	MaxDirBytes int64
	// MaxRefusedBytes is the maximum size of the file of refused calls in Dir; 0 means as much as MaxDirBytes. When
	// the file is full, its oldest quarter is dropped, counted and logged.
	MaxRefusedBytes int64

	// BeginWait is how long a step with an event time waits if its instance has not begun, since another program may still be
	// sending the beginning. Then the step fails with ErrInstanceNotFound. The later calls of its instance wait behind the step,
	// except a beginning. Up to 64 times Buffer such calls take no room in the buffer.
	//
	// 0 means DefaultBeginWait, which Flush shortens to a second, or to 15 seconds after an outage. Flush does not shorten any other
	// value. With a negative value, the step fails at once. At Close it stays in Dir, or else fails.
	BeginWait time.Duration
}

// withDefaults returns a copy with every default filled in.
func (a Async) withDefaults() (Async, error) {
	if a.Buffer < 0 || a.Workers < 0 || a.MaxRefusedBytes < 0 {
		return a, errors.New("client: Async.Buffer, Async.Workers or Async.MaxRefusedBytes is negative")
	}
	if a.Buffer == 0 {
		a.Buffer = DefaultAsyncBuffer
	}
	if a.Workers == 0 {
		if a.Workers = DefaultAsyncWorkers; a.Dir != "" {
			a.Workers *= 4
		}
	}
	if a.MaxDirBytes == 0 {
		a.MaxDirBytes = DefaultMaxDirBytes
	}
	a.MaxRefusedBytes = cmp.Or(a.MaxRefusedBytes, a.MaxDirBytes)
	return a, nil
}

// AsyncStats counts the asynchronous calls of a client since Dial.
type AsyncStats struct {
	// HandedOver counts the calls of InitAsync and TransitionAsync that returned nil.
	HandedOver uint64
	// Full counts the calls that returned ErrFull.
	Full uint64
	// Stored counts the calls that the cluster stored, deviations included. Failed counts the calls
	// that the cluster refused, and those that the client did not send, for example
	// because an earlier call failed. The Handler may have overridden their errors.
	Stored, Failed uint64
	// Waiting is how many calls wait for an answer, including calls from before a restart.
	Waiting int
	// OnDisk is how many of the waiting calls are in Async.Dir, and DirBytes is the size of its
	// files.
	OnDisk   int
	DirBytes int64
	// WaitingFor is the last error that made a call wait, such as an expired token. It is empty once all such calls
	// have ended.
	WaitingFor string
	// NotBegun is how many instances have a step that waits for their beginning; see Async.BeginWait.
	NotBegun int
	// DroppedFields counts the unusable fields that the client has left out of queued calls; see Client.InitAsync.
	DroppedFields uint64
	// UnreadableFiles is how many files of waiting calls in Async.Dir the client could not read at its start. It keeps them.
	// Make them readable and restart the program: until then, later steps of their instances can look forbidden.
	UnreadableFiles int
}

// AsyncStats returns the counters of InitAsync and TransitionAsync.
func (c *Client) AsyncStats() AsyncStats { return c.async.stats() }

// InitAsync queues an Init and returns without waiting for the answer. The client sends the calls
// of one instance, InitAsync and TransitionAsync alike, in the order in which they were queued,
// each after the answer to the one before. Different instances do not wait for each other. When a
// call fails, the client does not send the calls of its instance that wait behind it. They fail
// with the same reason, unless the Handler overrides the error. A deviation is stored and is not a
// failure. Options.Handler and Options.Async.OnError receive every call that failed, including
// those that were not sent.
//
// A server may defer a call for up to 100 ms, so that many calls share a write to its disk. Flush, a further call of the same
// instance and a backlog end that wait at once. A call that waits only because of the deferral is sent even if the deferred call fails.
//
// A call fails only if it is wrong itself, or names something that does not exist. It waits, for however long, during an
// outage and for what an operator can mend: a token, a certificate, a lack of room, a cluster that is not restored yet.
// A step waits for the beginning of its instance for Async.BeginWait.
//
// An unusable field costs only that field. The client leaves out the fields of data and metadata that are malformed, and then the largest
// until the rest is within the limits. Rules that read them are unchecked. It also leaves out times and causes
// that a server would refuse. It counts each loss in AsyncStats.DroppedFields, and logs one a minute. An unusable request id is
// replaced by its hash, also in WithAfter.
//
// When Async.Buffer calls already wait for an answer, InitAsync waits for room until ctx ends. But
// when the buffer is full and no server takes calls, InitAsync returns ErrFull at once. The client then
// also passes the refused call to the Handler, in the background. A Handler that is slower than the
// program misses some refused calls, but AsyncStats counts them all. A program that must not lose
// steps in an outage sets Async.Dir. ctx limits only the wait for room.
//
// The event time of the step is the time of this call, unless WithEventTime is given, so that a
// step that is sent late states when it happened, and withdraws the finding about a deadline that it met.
// If the clock of this machine is more than a second off the cluster's, the client corrects that time, and logs a warning.
//
// A call that has waited for longer than the request window can begin an instance again that was deleted meanwhile.
func (c *Client) InitAsync(ctx context.Context, spec, id string, opts ...InitOption) error {
	ic := c.requests().stamped().init(spec, id, opts)
	c.versions.pin(spec, &ic.init.SpecVersion, &ic.pinned)
	return c.async.add(ctx, c.stamp(ctx, ic))
}

// TransitionAsync queues a Transition and returns without waiting for the answer; see InitAsync.
func (c *Client) TransitionAsync(ctx context.Context, id, action, state string, opts ...StepOption) error {
	sc := c.requests().stamped().step(id, action, state, opts)
	return c.async.add(ctx, c.stamp(ctx, sc))
}

// Flush waits until every asynchronous call that was queued before Flush has its answer. It does
// not wait for calls that are queued later. It does not return the errors of the calls: the Handler
// and Async.OnError receive them. If ctx ends first, the error says what the calls wait for. Without
// Async.Dir and without a deadline in ctx, Flush gives up when calls have to wait and none has ended for
// Options.Timeout. They stay queued.
func (c *Client) Flush(ctx context.Context) error {
	if err := c.async.flush(ctx); err != nil {
		return err
	}
	c.async.dropped.tell(ctx, time.Now())
	return nil
}
