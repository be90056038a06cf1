package cluster

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// simHold is how long a held step waits for the requests that it follows from.
const simHold = 20 * time.Second

// checkedHold is a step that is or was held.
type checkedHold struct {
	key     machine.Key
	shard   uint32
	request string
}

// follow makes some steps follow from another request: one that was sent, or one that a
// later write to the instance will use.
func (c *clients) follow(wr *write, req *spexv1.TransitionRequest) {
	if next := c.promised[wr.key]; next != "" && c.w.rng.IntN(3) > 0 {
		wr.request, req.RequestId = next, next
		delete(c.promised, wr.key)
	}
	if req.ExpectedSeq != 0 || c.w.rng.IntN(6) > 0 {
		return
	}
	// The event time identifies the request of a step. It is far ahead, so the timeout still counts from the arrival.
	c.number++
	at := 1<<62 + int64(c.number)
	req.EventTime = timestamppb.New(time.Unix(0, at))
	c.w.check.byEvent[at] = wr.request
	c.w.check.mayLack[wr.key] = true
	if wr.cause = c.promised[wr.key]; wr.cause == "" {
		wr.cause = c.requestID()
		c.promised[wr.key] = wr.cause
	}
	if len(c.done) > 0 && c.w.rng.IntN(3) == 0 {
		if old := pick(c.w, c.done); old.key == wr.key && c.w.check.requests[old.request] != nil {
			wr.cause = old.request
		}
	}
	req.After = []string{wr.cause}
	c.w.check.causes[wr.cause] = true
	if c.w.rng.IntN(4) == 0 {
		wr.cause, req.After[0] = "", spec.Initialisation
	}
}

// waits checks the answer that a step is held: the step must be held, or have been (I1).
func (c *clients) waits(wr *write) {
	if c.w.check.holds[wr.request] == nil {
		c.w.fail("%s (%s) was acknowledged as held, and never was (I1)", wr.what, wr.request)
	}
}

// freed records the held steps that got their sequence numbers in an entry.
func (c *checks) freed(shard uint32, index uint64, refs []machine.StepRef) {
	for _, ref := range refs {
		c.w.counts["freed"]++
		res, known := c.shard(shard).Answer(ref)
		v, live := c.shard(shard).Instance(ref.Key)
		if !known || !live {
			c.w.fail("%v was held, and is no step (I1)", ref)
			return
		}
		st, _ := v.Step(ref.Seq)
		request := c.byEvent[st.EventTime.UnixNano()]
		if c.holds[request] == nil {
			c.w.fail("%v comes from %q, which was not held (I1)", ref, request)
		}
		c.step(shard, index, request, res)
	}
}

// noteRefusal records that an entry has refused a step, which may be nil. If its answer is lost, the client sends the step again.
func (c *checks) noteRefusal(index uint64, step *statev1.Step) {
	if request := step.GetRequestId(); request != "" && c.refused[request] == 0 {
		c.refused[request] = index
	}
}

// mayBeLate reports whether anything shows that a step may belong before the last one of its instance: an event time, a step that
// names it as its cause, its refusal before that last step, or its arrival within 100 ms of that step, since no sender names a thread.
func (c *checks) mayBeLate(request string, cmd *statev1.Step, last *checkedStep) bool {
	refusal, wasRefused := c.refused[request]
	wasRefusedBefore := wasRefused && refusal <= last.index
	races := c.logTime[last.shard]-last.logged <= int64(100*time.Millisecond)
	hasEvidence := cmd.GetEventTime() != 0 || c.causes[request]
	return hasEvidence || wasRefusedBefore || races
}

// dropped checks a step that arrived too late: a learned model gives it no place. The step must belong before a step that is
// stored, and must leave its instance as it was (I1, I2, I3).
func (c *checks) dropped(request string, cmd *statev1.Step, v *fsm.StepResult) {
	c.w.counts["dropped"]++
	run := c.runs[runKey{v.Ref.Key, v.Ref.Incarnation}]
	switch {
	case c.drops[request], c.requests[request] != nil:
		c.w.fail("the request %s was applied, and is dropped later (I2)", request)
	case run == nil || run.ended:
		c.w.fail("the request %s is dropped, and its instance does not live (I1)", request)
	case !c.mayBeLate(request, cmd, run.last), run.last.ref.Seq == 1:
		c.w.fail("the request %s is dropped, and cannot be late (I1)", request)
	case v.Ref != run.last.ref || v.State != run.last.to:
		c.w.fail("the dropped request %s leaves %v in %q, which was %v in %q (I3)", request, v.Ref, v.State, run.last.ref, run.last.to)
	}
	c.drops[request], c.mayLack[v.Ref.Key] = true, true
}

// wasDropped checks the answer that a step is dropped: on its arrival or at the end of its hold, and for good (I1, I2).
func (c *clients) wasDropped(wr *write) {
	check := c.w.check
	if s := check.requests[wr.request]; s != nil {
		c.w.fail("%s (%s) was acknowledged as dropped, and is %v (I2)", wr.what, wr.request, s.ref)
	}
	if !check.drops[wr.request] && check.holds[wr.request] == nil {
		c.w.fail("%s (%s) was acknowledged as dropped, and is not in the log (I1)", wr.what, wr.request)
	}
}

// withdrawn reports whether the shard has announced that a missing step excuses a step. A retry of that step is then answered as ok.
// The instance must have been sent a step with an event time, which can come too late or be lost, or a step must have been dropped.
func (c *checks) withdrawn(s *checkedStep) bool {
	page := c.shard(s.shard).Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_WITHDRAWN}}, 1<<20)
	for _, r := range page.Reports {
		if machine.StepRefOf(r.Step) == s.ref && r.Finding.GetReason() == typesv1.UncheckedReason_UNCHECKED_REASON_MISSING_STEP {
			c.w.trace("%v was withdrawn for a step that is %s", s.ref, r.Finding.GetText())
			return c.mayLack[s.ref.Key]
		}
	}
	return false
}

// holdsAtRest checks that every step that was held or dropped is in its instance, is reported as lost or as out of order, or
// still waits. No step may wait longer than simHold after its time.
func (c *checks) holdsAtRest() {
	missing, lost := len(c.drops), 0
	for _, h := range c.holds {
		if c.requests[h.request] == nil {
			missing++
		}
	}
	for id := uint32(1); id <= c.w.shards; id++ {
		page := c.shard(id).Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}}, 1<<20)
		lost += len(page.Reports)
		entries, _ := c.shard(id).Ledger(c.w.clients.keys[0].Namespace, "")
		for _, e := range entries { // only the steps that follow others have event times
			if why, dropped := e.Outcome(); dropped && why == ledger.TooLate {
				lost += int(e.Count)
			}
		}
		for _, key := range c.w.clients.keys {
			for _, h := range c.shard(id).Held(key) {
				missing--
				if late := c.logTime[id] - h.Until.UnixNano(); late > int64(simHold) {
					c.w.fail("%s of %v waits for %s still, %d ns after its time", h.Action, key, fmt.Sprint(h.WaitsFor), late)
				}
			}
		}
	}
	if missing > lost {
		c.w.fail("%d steps that were held or dropped are neither in an instance nor reported as lost, which %d are (I1)", missing, lost)
	}
}
