package order

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file tells a life to real shards, and puts what they say into the words of the reference.

const lifeID = "life"

// A hearing is a life as the machines have heard it.
type hearing struct {
	*life
	machines *machines
	start    time.Time
}

// hear plays a life on new machines, and disturbs them now and then.
func hear(t testing.TB, l *life) *hearing {
	d := newDice(l.seed)
	m := newMachines(t, d)
	h := &hearing{life: l, machines: m, start: m.now()}
	m.lastID = lifeID
	m.apply(h.compile(l.specification.Text))
	if l.opening == nil && (!l.inTransaction || d.oneIn(2)) {
		h.initialise()
	}
	arrivals := slices.Concat(l.refusals, l.Steps)
	slices.SortFunc(arrivals, func(a, b reference.Step) int { return cmp.Compare(a.Arrived, b.Arrived) })
	for _, st := range arrivals {
		m.waitUntil(h.start.Add(st.Arrived))
		h.deliver(st)
		if own := newDice(l.seed + uint64(st.Number)); own.oneIn(50) { // the same in a shrunk life
			pick(own, m.failOver, m.failOver, m.split, m.split, m.restore)()
		}
	}
	return h
}

func (h *hearing) compile(text string) *typesv1.Specification {
	head := "name: " + h.specification.Name + "\nmodel: specification\nhistory_limit: 1000\ndata: {key: text, amount: number, balance: number}"
	head += "\ncause_timeout: " + spec.FormatDuration(causeTimeout)
	s, err := compile.Parse(h.specification.Name, []byte(head+text))
	h.machines.must(err)
	def, err := compile.Specification(s.Proto())
	h.machines.must(err)
	def.ExactTimes = h.ExactTimes
	return def
}

func (h *hearing) propose(cmd *statev1.Command) {
	m := h.machines
	m.value(m.propose(m.groupOf(lifeID), cmd)[0])
}

// version installs the newest version of the specification, and returns its number.
func (h *hearing) version() uint64 {
	return h.machines.install(h.machines.groupOf(lifeID), h.specification.Name).Version
}

func (h *hearing) initialise() {
	key := &statev1.Key{Namespace: namespace, Id: lifeID}
	beginning := &statev1.InitInstance{Key: key, Spec: h.specification.Name, SpecVersion: h.version()}
	if h.untimed != 1 {
		beginning.EventTime = h.start.UnixNano()
	}
	h.propose(&statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: beginning}})
}

func (h *hearing) deliver(st reference.Step) {
	switch {
	case h.losses[st.Number] == ofAnyInstance:
		h.loseOfAnyInstance(st)
	case h.losses[st.Number] == missingstep.IDClash:
		h.deliverBesideRival(st)
	case st.Action == reference.Look, st.AnyNumber:
	case st.Action == reference.Adoption:
		h.propose(api.StepCommand(&spexv1.TransitionRequest{
			Namespace: namespace, Id: lifeID, Spec: h.specification.Name, SpecVersion: h.version(), Adopt: true, ToState: h.Start.State(),
			EventTime: timestamppb.New(h.start.Add(st.Time)),
		}, nil))
	case st.Action == reference.Beginning:
		h.propose(api.StepCommand(&spexv1.TransitionRequest{
			Namespace: namespace, Id: lifeID, Spec: h.specification.Name, SpecVersion: h.version(), Begins: true,
			EventTime: timestamppb.New(h.start.Add(st.Time)),
		}, nil))
	case st.Action == reference.Restore:
		h.machines.restoreFrom(false)
	case st.Action == reference.Recovery:
		h.propose(&statev1.Command{Kind: &statev1.Command_Recover{Recover: &statev1.Recover{Id: int64(st.Number)}}})
	case st.Action == reference.Finish:
		h.machines.apply(h.compile(h.specification.NewText))
		h.machines.migrate(h.specification.Name)
	case h.losses[st.Number] == missingstep.Refused:
		if h.machines.propose(h.machines.groupOf(lifeID), api.StepCommand(h.request(st), nil))[0].Err == nil {
			h.machines.Fatal("a step is stored before its beginning")
		}
		h.initialise()
	case st.Action == reference.Rollout:
		both, err := rollout.Bridge(h.compile(h.specification.Text), h.compile(h.specification.NewText), 1)
		h.machines.must(err)
		h.machines.apply(both)
		h.machines.migrate(h.specification.Name)
	case st.Hole:
		h.refuse(st, cmp.Or(h.losses[st.Number], missingstep.Dropped))
	case slices.Contains(h.refusals, st):
		h.refuse(st, missingstep.Refused)
	default:
		h.propose(api.StepCommand(h.request(st), nil))
	}
}

// refuse tells of a missing step, without its data.
func (h *hearing) refuse(st reference.Step, why string) {
	r := h.request(st)
	r.Data = nil
	if st.AnyAction {
		r.Action = ""
	}
	h.propose(&statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: &statev1.RefuseStep{Step: api.StepCommand(r, nil).GetStep(), Missing: why}}})
}

// idOfCause returns the request id of a step. The reference knows when a lost cause has happened, so a UUIDv7 tells Spex.
func (h *hearing) idOfCause(st reference.Step) string {
	if !st.AnyNumber {
		return strconv.Itoa(st.Number)
	}
	millis := h.start.Add(st.Time).UnixMilli()
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", millis>>16, millis&0xffff, st.Number)
}

func (h *hearing) request(st reference.Step) *spexv1.TransitionRequest {
	r := &spexv1.TransitionRequest{
		Namespace: namespace, Id: lifeID, Action: st.Action, RequestId: strconv.Itoa(st.Number), EventTime: timestamppb.New(h.start.Add(st.Time)),
		Data: map[string]string{"event": strconv.Itoa(st.Number), "key": strconv.Itoa(st.Key), "amount": strconv.Itoa(st.Amount)},
	}
	if hasBalance(st) {
		r.Data["balance"] = strconv.Itoa(st.Balance)
	}
	switch {
	case st.Lacks == "":
	case h.flaw == malformed:
		r.Data[st.Lacks] += " EUR"
	case h.flaw == renamed:
		r.Data["new_"+st.Lacks] = r.Data[st.Lacks]
		delete(r.Data, st.Lacks)
	default:
		delete(r.Data, st.Lacks)
	}
	if st.Untimed {
		r.EventTime = nil
	}
	if st.Ahead {
		r.EventTime = timestamppb.New(h.start.Add(st.Time + 2*time.Hour))
	}
	if st.Version != 0 {
		r.Version = new(uint64(st.Version))
	}
	if st.Cause != 0 {
		r.After = []string{h.idOfCause(h.step(st.Cause))}
	}
	if !isTable(st.Process) && !st.Threadless {
		r.Process = provenance.InThread("", strconv.Itoa(st.Thread))
	}
	switch {
	case isTable(st.Process):
		r.Spec, r.SpecVersion, r.Begins = h.specification.Name, h.version(), st.Action == "open"
		r.Position = &typesv1.Position{Source: st.Process, Major: uint64(st.Number), Global: true}
		r.Reading = &typesv1.Reading{First: true, Last: true, Mapping: uint32(len(st.Process)), SourceTime: true, Database: 7}
		if st.Process == childrenTable {
			r.Sender = &typesv1.Sender{Service: st.Process}
		}
		if h.inTransaction && !r.Begins {
			r.Adopt = true
		}
	case st.Process == unnamedService:
		r.After = append(r.After, spec.Initialisation)
	default:
		r.Sender = &typesv1.Sender{Service: "shop", Replica: st.Process}
	}
	return r
}

// An answer is what Spex says about a life.
type answer struct {
	instance *spexv1.Instance
	steps    []*spexv1.Step
	accused  reference.Faults
	// listed has the entries of the list for what is not checked.
	listed []*spexv1.BlindSpot
}

func (h *hearing) answer() (a answer) {
	a.instance, a.steps = h.machines.read(lifeID)
	a.listed = h.machines.list().GetBlindSpots()
	for _, st := range a.steps {
		if st.GetVerdict() != typesv1.Verdict_VERDICT_OK {
			name := transitionName(&typesv1.Transition{From: st.GetFromState(), Action: st.GetAction(), To: st.GetState()})
			a.accused = append(a.accused, reference.Fault{Step: eventOf(st), Kind: reference.Forbidden, Name: name})
		}
		for _, f := range st.GetFindings() {
			if !f.GetWithdrawn() && f.GetKind() != rules.Unchecked {
				a.accused = append(a.accused, h.faultOf(st, f))
			}
		}
	}
	return a
}

func (h *hearing) faultOf(st *spexv1.Step, f *typesv1.Finding) reference.Fault {
	fault := reference.Fault{Step: eventOf(st), Kind: kindNames[f.GetKind()], Name: f.GetRule()}
	if f.GetDeadline() == nil {
		return fault
	}
	due, plain := f.GetDeadline().AsTime().Sub(h.start), h.Plain()
	fault.Step, fault.Wait = 0, reference.Wait{From: due - f.GetWithin().AsDuration(), Until: due}
	if i := slices.IndexFunc(plain, func(next reference.Step) bool { return next.Time > due }); i >= 0 {
		fault.Step = plain[i].Number
	}
	switch {
	case f.GetKind() == rules.Timeout:
		fault.Name = f.GetKey()[0]
	case len(f.GetKey()) > 0:
		fault.Key, _ = strconv.Atoi(f.GetKey()[0]) // a wrong key is no fault of the plain reading
	}
	return fault
}

// titleOf is reference.Fault.Title for a possible deviation.
func titleOf(p *typesv1.PossibleDeviation) string {
	switch p.GetKind() {
	case typesv1.ReportKind_REPORT_KIND_DEVIATION:
		return reference.Forbidden + " " + transitionName(p.GetTransition())
	case rules.Timeout:
		return reference.Timeout + " " + p.GetTransition().GetFrom()
	}
	return fmt.Sprint(kindNames[p.GetKind()], " ", p.GetRule())
}

func titlesOf(list []*typesv1.PossibleDeviation) (titles []string) {
	for _, p := range list {
		titles = append(titles, titleOf(p))
	}
	return titles
}
