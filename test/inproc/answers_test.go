package inproc

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const plans = `
name: plan
model: specification
data: {amount: number}
transitions: [[trial, start, active], [active, charge, active], [active, note, active], [active, refund, active], [active, cancel, cancelled]]
rules:
  - {name: refunded, action: refund, require: sum.refund.amount + data.amount <= sum.charge.amount}
  - {name: billed, action: start, expect: [charge, cancel], within: 24h}
`

// planDesk reports the steps of the subscription "s", which began an hour before start.
type planDesk struct {
	*client.Client
	t     *testing.T
	start time.Time
	// other is another process.
	other *client.Client
}

// at dates a step.
func (d planDesk) at(after time.Duration) client.StepOrInitOption {
	return client.WithEventTime(d.start.Add(after))
}

func (d planDesk) active() {
	mustInit(d.t, d.Client, "plan", "s", d.at(-time.Hour))
	step(d.t, d.Client, "s", "start", "", d.at(-50*time.Minute))
}

func (d planDesk) gateFails() bool {
	d.t.Helper()
	list, err := d.FindDeviations(d.t.Context(), &spexv1.ListDeviationsRequest{})
	if err != nil {
		d.t.Fatal(err)
	}
	return len(triage.Decide(triage.Gates{Deviation: true, Unchecked: true}, triage.Scope{}, list)) > 0
}

// A step is ok if the gate passes after it, and unchecked if the gate fails although no deviation is proved. A repeated request, the history
// and the instance say the same.
func TestAnAnswerSaysNoMoreThanTheGate(t *testing.T) {
	amount := func(n string) client.StepOption { return client.WithData(map[string]string{"amount": n}) }
	type report func(id client.StepOption) *spexv1.StepResponse
	for _, c := range []struct {
		name, want string
		// scene reports the earlier steps, and returns the one that the case is about.
		scene func(d planDesk) report
		// redAlready is set if the scene fails the gate itself. earlierAtFault is set if the history has the doubt at another step.
		redAlready, earlierAtFault bool
	}{
		{name: "an open deadline", want: client.ConformanceOK, scene: func(d planDesk) report {
			mustInit(d.t, d.Client, "plan", "s", d.at(-time.Hour))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "start", "", d.at(0), id)
			}
		}},
		{name: "a late step that takes its place", want: client.ConformanceOK, scene: func(d planDesk) report {
			d.active()
			step(d.t, d.Client, "s", "cancel", "", d.at(0))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.other, "s", "charge", "", d.at(-time.Minute), amount("5"), id)
			}
		}},
		{name: "a proved deviation", want: client.ConformanceForbidden, scene: func(d planDesk) report {
			d.active()
			step(d.t, d.Client, "s", "cancel", "", d.at(-time.Minute))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.other, "s", "charge", "", d.at(0), amount("5"), id)
			}
		}},
		{name: "a race", want: client.ConformanceUnchecked, scene: func(d planDesk) report {
			d.active()
			step(d.t, d.Client, "s", "cancel", "", d.at(-60*time.Millisecond))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.other, "s", "charge", "", d.at(0), amount("5"), id)
			}
		}},
		{name: "a race whose faulty step came first", want: client.ConformanceUnchecked, earlierAtFault: true, scene: func(d planDesk) report {
			d.active()
			step(d.t, d.other, "s", "charge", "", d.at(0), amount("5"))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "cancel", "", d.at(-60*time.Millisecond), id)
			}
		}},
		{name: "a missing field", want: client.ConformanceUnchecked, scene: func(d planDesk) report {
			d.active()
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "refund", "", d.at(0), id)
			}
		}},
		{name: "a missing step", want: client.ConformanceUnchecked, redAlready: true, scene: func(d planDesk) report {
			mustInit(d.t, d.Client, "plan", "s", d.at(-time.Hour))
			if _, err := d.Transition(d.t.Context(), "s", "start", "", d.at(-time.Minute), amount(string(make([]byte, 5000)))); err == nil {
				d.t.Fatal("the step is not refused")
			}
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "note", "", d.at(0), id)
			}
		}},
		{name: "an unseen past", want: client.ConformanceUnchecked, scene: func(d planDesk) report {
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "refund", "active", d.at(0), amount("5"), client.WithAdopt("plan"), id)
			}
		}},
		{name: "a time in the future", want: client.ConformanceUnchecked, scene: func(d planDesk) report {
			mustInit(d.t, d.Client, "plan", "s", d.at(-time.Hour))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "start", "", d.at(time.Hour), id)
			}
		}},
		{name: "a time before the beginning", want: client.ConformanceUnchecked, scene: func(d planDesk) report {
			d.active()
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "note", "", d.at(-2*time.Hour), id)
			}
		}},
		{name: "too late, and stored last", want: client.ConformanceUnchecked, scene: func(d planDesk) report {
			d.active()
			d.busy()
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "note", "", d.at(-40*time.Minute), id)
			}
		}},
		{name: "too late, and dropped", want: client.ConformanceUnchecked, earlierAtFault: true, scene: func(d planDesk) report {
			d.active()
			d.busy()
			step(d.t, d.Client, "s", "cancel", "", d.at(0))
			return func(id client.StepOption) *spexv1.StepResponse {
				return step(d.t, d.Client, "s", "note", "", d.at(-40*time.Minute), id)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				cluster := Start(t, Options{Nodes: 1, Shards: 1})
				process := func(name string) *client.Client {
					return cluster.ClientWith(client.Options{Sender: &client.Sender{Service: "billing", Replica: name}})
				}
				d := planDesk{Client: process("a"), other: process("b"), t: t, start: time.Now()}
				def, err := spec.Parse("plan.yaml", []byte(plans))
				if err != nil {
					t.Fatal(err)
				}
				apply(t, d.Client, def.Proto())
				mustInit(t, d.Client, "plan", "good")
				step(t, d.Client, "good", "start", "")
				step(t, d.Client, "good", "cancel", "")

				send, id := c.scene(d), client.WithRequestID(requestID())
				if d.gateFails() != c.redAlready {
					t.Fatalf("before the step, the gate fails: %t", !c.redAlready)
				}
				first, isOK := send(id), c.want == client.ConformanceOK
				if d.gateFails() == isOK {
					t.Errorf("the step is %s, and the gate fails: %t", first.Conformance, isOK)
				}
				for _, r := range []*spexv1.StepResponse{first, send(id)} {
					if r.Conformance != c.want || (r.Explanation == "") != isOK || r.Rejected != (c.want == client.ConformanceForbidden) {
						t.Errorf("want %s: %v", c.want, r)
					}
				}
				if kept := history(t, d.Client, "s")[first.Seq-1]; !c.earlierAtFault && kept.Conformance != c.want {
					t.Errorf("want %s in the history: %v", c.want, kept)
				}
				var listed []string
				for in, err := range d.List(t.Context(), client.ListFilter{Where: `id == "s" && conformance == "` + c.want + `"`}) {
					if err != nil {
						t.Fatal(err)
					}
					listed = append(listed, in.Conformance)
				}
				if len(listed) != 1 || listed[0] != c.want {
					t.Errorf("the instance is listed as %v, want %s", listed, c.want)
				}
			})
		})
	}
}

// busy reports more steps than a late one can pass.
func (d planDesk) busy() {
	var steps []*spexv1.TransitionRequest
	for i := range 800 {
		at := timestamppb.New(d.start.Add(-30*time.Minute + time.Duration(i)*time.Second))
		steps = append(steps, &spexv1.TransitionRequest{Id: "s", Action: "note", EventTime: at})
	}
	if _, err := d.TransitionBatch(d.t.Context(), steps); err != nil {
		d.t.Fatal(err)
	}
}
