package drill

import (
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Kind is the kind of a call.
type Kind string

// The kinds of calls.
const (
	// Init begins the instance.
	Init Kind = "init"
	// Step records a step.
	Step Kind = "step"
	// Get reads the instance without its history.
	Get Kind = "get"
	// Read reads the instance with its history.
	Read Kind = "read"
	// Stale reads the instance without its history. Any replica that has applied the
	// highest log index that the client has seen may answer.
	Stale Kind = "stale"
	// List finds the instance in a list of instances.
	List Kind = "list"
	// Delete ends the instance.
	Delete Kind = "delete"
)

// writes reports whether a call of the kind may change something.
func (k Kind) writes() bool { return k == Init || k == Step || k == Delete }

// Outcome is what is known about a call.
type Outcome string

// The outcomes of calls.
const (
	// OK is a call that was answered. If it was a write, the cluster applied it.
	OK Outcome = "ok"
	// Refused is a call that certainly changed nothing. Operation.Reason states why. With
	// some reasons, the refusal also shows whether the instance exists, or its last seq.
	Refused Outcome = "refused"
	// Unknown is a write whose effect is not known: the cluster may have applied it, may
	// still apply it, or never will.
	Unknown Outcome = "unknown"
)

// Operation is one call of one client. Times count from the beginning of the workload.
type Operation struct {
	// Client numbers the clients from 0.
	Client int `json:"client"`
	// PinnedTo is the address of the only node that the client uses, if it is pinned. See Config.Pinned.
	PinnedTo string `json:"pinned_to,omitempty"`
	// Instance is the identifier.
	Instance string `json:"instance"`
	Kind     Kind   `json:"kind"`
	// RequestID is the request id of a write. Later calls with the same id are retries.
	RequestID string `json:"request_id,omitempty"`
	// Mark is the event time of an Init or Step, in seconds. It identifies the request: no
	// other request of the workload has the same mark.
	Mark int64 `json:"mark,omitempty"`
	// Action and State are those of a Step.
	Action string `json:"action,omitempty"`
	State  string `json:"state,omitempty"`
	// ExpectedSeq is the sequence number that the Step asked for; 0 means any.
	ExpectedSeq uint64 `json:"expected_seq,omitempty"`
	// MinIndex is the log index that a Stale asked for: the highest index in all answers
	// about the instance that its client had received, 0 for none.
	MinIndex uint64 `json:"min_index,omitempty"`
	// Forged marks a call that used the request id of another request with another body.
	// The cluster must refuse it.
	Forged bool `json:"forged,omitempty"`

	Call    time.Duration `json:"call_ns"`
	Return  time.Duration `json:"return_ns"`
	Outcome Outcome       `json:"outcome"`
	// Reason is the reason of the error without its prefix REASON_. Error is the whole error.
	Reason string `json:"reason,omitempty"`
	Error  string `json:"error,omitempty"`
	// Answer is set if Outcome is OK. For a step refused with SEQUENCE_MISMATCH, only its CurrentSeq is set.
	Answer Answer `json:"answer"`
}

// Answer is the cluster's answer about an instance or a step.
type Answer struct {
	// Exists is false for a read that found no instance, and for a Delete that had nothing to delete.
	Exists      bool   `json:"exists,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Seq is the sequence number of the step; for a read, of the last step.
	Seq uint64 `json:"seq,omitempty"`
	// From and State are the states before and after the step. For a read, only State is
	// set, to the state of the instance.
	From      string          `json:"from,omitempty"`
	State     string          `json:"state,omitempty"`
	Verdict   typesv1.Verdict `json:"verdict,omitempty"`
	Duplicate bool            `json:"duplicate,omitempty"`
	// Shard is the shard that answered; 0 if it is not known.
	Shard uint32 `json:"shard,omitempty"`
	// Index is the log index of a write, or the log index of the state that a read shows.
	// It is 0 if it is not known: for a List, and if there was no instance.
	Index uint64 `json:"index,omitempty"`
	// Age is the age of the replica's state, as the answer to a Stale reports it.
	Age time.Duration `json:"age_ns,omitempty"`
	// CurrentSeq is the sequence number of the last step, as a refusal stated it.
	CurrentSeq uint64 `json:"current_seq,omitempty"`
	// Steps are all steps of the instance, for a Read.
	Steps []RecordedStep `json:"steps,omitempty"`
}

// RecordedStep is one step of a history as the cluster returned it.
type RecordedStep struct {
	Seq     uint64          `json:"seq"`
	From    string          `json:"from,omitempty"`
	Action  string          `json:"action"`
	State   string          `json:"state"`
	Mark    int64           `json:"mark"`
	Verdict typesv1.Verdict `json:"verdict"`
}

// History has the calls of the clients of a workload, with their answers.
type History struct {
	// Start is when the workload began.
	Start time.Time `json:"start"`
	// Seed is Config.Seed.
	Seed uint64 `json:"seed"`
	// Operations are in the order of their returns.
	Operations []Operation `json:"operations"`
	// Probes are the calls of the probes, in the order of their returns. There is one probe
	// for each shard, which only writes, to measure when the shard accepts writes; see
	// Config.ProbeEvery. Probes have instances of their own.
	Probes []Operation `json:"probes,omitempty"`
	// Duration is how long the clients made calls. The last answers may have come later.
	Duration time.Duration `json:"duration_ns"`
	// Growth is nil unless the workload has split shards.
	Growth *Growth `json:"growth,omitempty"`
}

// Final is the state of every instance of a workload after the workload has ended.
type Final struct {
	// Asked is when the reads began, as the time since the beginning of the workload.
	Asked time.Duration `json:"asked_ns"`
	// Instances maps identifiers to the answers of a Read.
	Instances map[string]Answer `json:"instances"`
	// Unreadable maps the identifiers that could not be read to the reasons.
	Unreadable map[string]string `json:"unreadable,omitempty"`
	// Listed maps identifiers to the shards under which a list of all instances had them. It is nil without such a list,
	// and Unlisted then says why it failed.
	Listed   map[string][]uint32 `json:"listed"`
	Unlisted string              `json:"unlisted,omitempty"`
	// Disagreement describes the groups whose replicas have different states at the same
	// log index; see Workload.Final.
	Disagreement []string `json:"disagreement,omitempty"`
	// Uncompared describes the groups whose replicas never reported their states at one index,
	// for example because others write a lot.
	Uncompared []string `json:"uncompared,omitempty"`
	// Skipped has the checks that Config leaves out.
	Skipped []string `json:"skipped,omitempty"`
}

// Counts has the totals of a History.
type Counts struct {
	// Operations counts all calls, those of probes included.
	Operations int
	// Acknowledged counts writes that were answered, retries included.
	Acknowledged int
	// Refused and Unknown count the calls with these outcomes.
	Refused int
	Unknown int
	// Unresolved counts requests for which no call was answered and at least one has an
	// unknown outcome.
	Unresolved int
	// Retries counts calls with the request id of an earlier call.
	Retries   int
	Instances int
}

// Counts returns the totals.
func (h *History) Counts() Counts {
	c := Counts{Operations: len(h.Operations) + len(h.Probes)}
	instances := map[string]bool{}
	type request struct{ called, answered, unknown bool }
	requests := map[string]*request{}
	for _, ops := range [][]Operation{h.Operations, h.Probes} {
		for i := range ops {
			o := &ops[i]
			instances[o.Instance] = true
			switch o.Outcome {
			case OK:
				if o.Kind.writes() {
					c.Acknowledged++
				}
			case Refused:
				c.Refused++
			case Unknown:
				c.Unknown++
			}
			if o.RequestID == "" || o.Forged {
				continue
			}
			r := requests[o.RequestID]
			if r == nil {
				r = &request{}
				requests[o.RequestID] = r
			}
			if r.called {
				c.Retries++
			}
			r.called = true
			r.answered = r.answered || o.Outcome == OK
			r.unknown = r.unknown || o.Outcome == Unknown
		}
	}
	for _, r := range requests {
		if r.unknown && !r.answered {
			c.Unresolved++
		}
	}
	c.Instances = len(instances)
	return c
}
