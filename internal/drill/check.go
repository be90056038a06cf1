package drill

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// The names of the checks, for Violation.Check. If several checks find the same fault,
// each of them reports it.
const (
	// CheckLinearizable: no order of the calls on an instance, within the times of the
	// calls, makes every answer right.
	CheckLinearizable = "linearizable"
	// CheckUndecided: the search for such an order did not finish in time. That counts as
	// broken, but proves nothing.
	CheckUndecided = "undecided"
	// CheckLost: an acknowledged step or instance is missing at the end (I1).
	CheckLost = "acknowledged-lost"
	// CheckTwice: one request was applied more than once (I1, I2).
	CheckTwice = "applied-twice"
	// CheckOrder: a step has another place in the history than its acknowledgement stated
	// (I3).
	CheckOrder = "order"
	// CheckGap: the steps of a history are not numbered from 1 without gaps, a step does
	// not begin in the state in which the previous one ended, or the last step does not
	// end in the state of the instance (I3).
	CheckGap = "sequence-gap"
	// CheckInvented: a history has a step that no client sent, that differs from the sent
	// one, or that was refused each time a client sent it.
	CheckInvented = "step-invented"
	// CheckStale: a linearizable read missed a step that was acknowledged, or returned by
	// another linearizable read, before the call (I4).
	CheckStale = "stale-read"
	// CheckBack: a stale read shows an older state than that of the log index that it
	// asked for (I4).
	CheckBack = "stale-went-back"
	// CheckIndex: the answer to a read names a log index before the one that the read
	// asked for, or shows an older or newer state than that of the index that it names (I4).
	CheckIndex = "index-untrue"
	// CheckRetry: a retry got another answer than the first call (I2).
	CheckRetry = "retry-other-answer"
	// CheckDuplicate: a request was sent again after its acknowledgement, and the answer
	// does not have duplicate set.
	CheckDuplicate = "duplicate-not-flagged"
	// CheckReuse: the cluster accepted a second request with the same request id and
	// another body (I2).
	CheckReuse = "request-id-reused"
	// CheckVerdictChanged: a step had two different verdicts (I2, I7).
	CheckVerdictChanged = "verdict-changed"
	// CheckVerdictWrong: a verdict does not follow from the specification and the model (I7).
	CheckVerdictWrong = "verdict-wrong"
	// CheckVerdictMissing: a step has no verdict at the end (I7).
	CheckVerdictMissing = "verdict-missing"
	// CheckReplicas: two replicas of a group have different states at one log index, or
	// the replicas of a group could not be compared at the end (I8).
	CheckReplicas = "replicas-differ"
	// CheckListed: at the end, a list of all instances has one twice, lacks one that a read
	// finds, or has one that a read does not find. So a split has left it in two shards, or
	// in the wrong one.
	CheckListed = "list-differs"
	// CheckUnread: an instance could not be read at the end, so that it cannot be
	// checked (I11).
	CheckUnread = "not-readable"
)

// Checks returns the names of all checks.
func Checks() []string {
	return []string{
		CheckLinearizable, CheckUndecided, CheckLost, CheckTwice, CheckOrder, CheckGap, CheckInvented, CheckStale, CheckBack, CheckIndex,
		CheckRetry, CheckDuplicate, CheckReuse, CheckVerdictChanged, CheckVerdictWrong, CheckVerdictMissing, CheckReplicas, CheckListed,
		CheckUnread,
	}
}

// Violation is one broken promise.
type Violation struct {
	// Check is one of the constants Check....
	Check string
	// Instance is the identifier; empty if the violation concerns the whole cluster.
	Instance string
	// Detail describes what is wrong.
	Detail string
}

// String returns the violation in one line.
func (v Violation) String() string {
	if v.Instance == "" {
		return v.Check + ": " + v.Detail
	}
	return fmt.Sprintf("%s: %s: %s", v.Check, v.Instance, v.Detail)
}

// Verdict is the result of Check.
type Verdict struct {
	// Violations is empty if the cluster kept all promises.
	Violations []Violation
	// Linearized counts the instances that Porcupine checked. Undecided counts the
	// instances among these for which Porcupine did not finish in time. Each of them is
	// also a violation of CheckUndecided.
	Linearized int
	Undecided  int
	// Slowest is the longest time that Porcupine needed for one instance.
	Slowest time.Duration
	Counts  Counts
	// Uncompared describes the groups whose replicas could not be compared.
	Uncompared []string
	// Skipped has the checks that were left out.
	Skipped []string

	histories []*instanceHistory
}

// OK reports whether there is no violation.
func (v *Verdict) OK() bool { return len(v.Violations) == 0 }

// Broken returns the sorted names of the checks that found violations.
func (v *Verdict) Broken() []string {
	var names []string
	for _, b := range v.Violations {
		names = append(names, b.Check)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// maxText is how many violations Err lists.
const maxText = 20

// Err returns nil if there is no violation, else an error that lists the first ones.
func (v *Verdict) Err() error {
	if v.OK() {
		return nil
	}
	var b strings.Builder
	fmt.Fprintf(&b, "drill: %s (%s)", violations(len(v.Violations)), strings.Join(v.Broken(), ", "))
	for i, x := range v.Violations {
		if i == maxText {
			fmt.Fprintf(&b, "\n  and %d more", len(v.Violations)-i)
			break
		}
		b.WriteString("\n  " + x.String())
	}
	return fmt.Errorf("%s", b.String())
}

// SearchTime is how long Check searches for a linearization of one instance.
const SearchTime = 20 * time.Second

// Check compares the answers of the clients with each other and with the final state. An
// instance that stays undecided counts as broken.
func Check(h *History, f *Final) *Verdict { return CheckWithin(h, f, SearchTime) }

// CheckWithin is like Check, but searches for the given time on one instance instead of
// SearchTime.
func CheckWithin(h *History, f *Final, search time.Duration) *Verdict {
	v := &Verdict{Counts: h.Counts(), Uncompared: f.Uncompared, Skipped: f.Skipped, histories: split(h, f)}
	for _, what := range f.Disagreement {
		v.Violations = append(v.Violations, Violation{Check: CheckReplicas, Detail: what})
	}
	if f.Unlisted != "" {
		v.Violations = append(v.Violations, Violation{Check: CheckUnread, Detail: "the instances could not be listed at the end: " + f.Unlisted})
	}
	for _, in := range v.histories {
		if why := in.misplaced(f.Listed); why != "" {
			v.Violations = append(v.Violations, Violation{CheckListed, in.id, why})
		}
		if why, ok := f.Unreadable[in.id]; ok {
			v.Violations = append(v.Violations, Violation{CheckUnread, in.id, why})
		} else if in.final == nil {
			v.Violations = append(v.Violations, Violation{CheckUnread, in.id, "it was not read at the end"})
		}
		v.Violations = append(v.Violations, in.invariants()...)
	}
	v.linearize(search)
	return v
}

// misplaced compares the list at the end with the read at the end, and returns "" if they agree. A beginning or a deletion
// that was never answered may take effect between the two.
func (in *instanceHistory) misplaced(listed map[string][]uint32) string {
	open := slices.ContainsFunc(in.sorted(), func(r *request) bool {
		_, may := r.begin()
		return may && r.answered() == nil && r.calls[0].Kind != Step
	})
	switch shards := listed[in.id]; {
	case len(shards) > 1:
		return fmt.Sprintf("the list at the end has it %d times, in the shards %v", len(shards), shards)
	case listed == nil || in.final == nil || open || in.final.Exists == (len(shards) == 1):
		return ""
	case in.final.Exists:
		return fmt.Sprintf("a read at the end finds it in shard %d, and the list lacks it", in.final.Shard)
	default:
		return fmt.Sprintf("the list at the end has it in shard %d, and a read does not find it", shards[0])
	}
}

// linearize checks every instance with Porcupine, except those of probes. A probe's
// instance has only one client, and the invariants check the order of its calls.
func (v *Verdict) linearize(search time.Duration) {
	var (
		mu   sync.Mutex // guards v
		work sync.WaitGroup
		next = make(chan *instanceHistory)
	)
	for range runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for in := range next {
				begin := time.Now()
				result := porcupine.CheckOperationsTimeout(instanceModel, in.operations(), search)
				took := time.Since(begin)
				mu.Lock()
				v.Linearized++
				v.Slowest = max(v.Slowest, took)
				switch result {
				case porcupine.Illegal:
					v.Violations = append(v.Violations, Violation{CheckLinearizable, in.id, "the calls have no order in which every answer is right"})
				case porcupine.Unknown:
					v.Undecided++
					v.Violations = append(v.Violations, Violation{CheckUndecided, in.id, fmt.Sprintf("not decided within %s", search)})
				}
				mu.Unlock()
			}
		})
	}
	for _, in := range v.histories {
		if !in.probe {
			next <- in
		}
	}
	close(next)
	work.Wait()
}

// pictured is how many instances WriteHTML draws at most.
const pictured = 20

// Marking is a span of time that the picture shows, such as that of a fault.
type Marking struct {
	Label      string
	Begin, End time.Duration
}

// WriteHTML writes Porcupine's picture of the broken instances. If none is broken, it
// draws those with the most calls of unknown outcome.
func (v *Verdict) WriteHTML(w io.Writer, marks ...Marking) error {
	bad := map[string]bool{}
	for _, b := range v.Violations {
		bad[b.Instance] = true
	}
	chosen := slices.DeleteFunc(slices.Clone(v.histories), func(in *instanceHistory) bool { return in.probe || !bad[in.id] })
	if len(chosen) == 0 {
		chosen = slices.DeleteFunc(slices.Clone(v.histories), func(in *instanceHistory) bool { return in.probe })
		slices.SortStableFunc(chosen, func(a, b *instanceHistory) int { return b.doubtful() - a.doubtful() })
	}
	chosen = chosen[:min(len(chosen), pictured)]
	var all []porcupine.Operation
	index := map[string]int{}
	clients := 0
	for i, in := range chosen {
		index[in.id] = i
		for _, o := range in.operations() {
			in := o.Input.(modelInput)
			clients = max(clients, in.client)
			o.Input = pictureInput{in, i}
			all = append(all, o)
		}
	}
	model := instanceModel
	model.Partition = func(ops []porcupine.Operation) [][]porcupine.Operation {
		parts := make([][]porcupine.Operation, len(chosen))
		for _, o := range ops {
			n := o.Input.(pictureInput).instance
			parts[n] = append(parts[n], o)
		}
		return parts
	}
	model.Step = func(state, input, output any) (bool, any) {
		return instanceModel.Step(state, input.(pictureInput).modelInput, output)
	}
	model.DescribeOperation = func(input, output any) string {
		in := input.(pictureInput)
		return chosen[in.instance].id + ": " + describe(in.modelInput, output)
	}
	_, info := porcupine.CheckOperationsVerbose(model, all, SearchTime)
	var notes []porcupine.Annotation
	for _, m := range marks {
		notes = append(notes, porcupine.Annotation{Tag: "faults", Start: int64(m.Begin), End: int64(m.End), Description: m.Label})
	}
	info.AddAnnotations(notes)
	return porcupine.Visualize(model, info, w)
}

// pictureInput is a modelInput and the number of its instance in the picture.
type pictureInput struct {
	modelInput
	instance int
}

// doubtful counts the calls of unknown outcome.
func (in *instanceHistory) doubtful() int {
	n := 0
	for _, r := range in.requests {
		for _, o := range r.calls {
			if o.Outcome == Unknown {
				n++
			}
		}
	}
	return n
}

func violations(n int) string {
	if n == 1 {
		return "1 violation"
	}
	return fmt.Sprintf("%d violations", n)
}
