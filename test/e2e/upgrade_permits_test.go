//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

const permitSpec = `name: permit
model: specification
transition_timeout: 1s
transitions:
  - {from: draft, action: submit, to: submitted}
  - {from: submitted, action: grant, to: granted}
  - {from: submitted, action: refuse, to: refused}
  - {from: granted, action: print, to: printed}
  - {from: granted, action: print, to: jammed}
`

const (
	acceptedRun    = "submit submitted; print printed"
	wrongTargetRun = "submit submitted; refuse printed"
)

// permits is a load with accepted, forbidden, held and overdue steps, whose verdicts must outlast an upgrade.
type permits struct {
	t *testing.T
	c *client.Client
	// responses has the first response to each step, by instance.
	responses map[string][]*client.StepResponse
	// waiting is an instance of the old release in the state "submitted".
	waiting string
}

// startPermits applies the specification, and accepts a forbidden transition.
func startPermits(s *servers) *permits {
	p := &permits{t: s.t, c: s.dial(), responses: map[string][]*client.StepResponse{}}
	p.apply("cause_timeout: 2s\n")
	p.run(wrongTargetRun)
	_, err := p.c.AcceptDeviations(p.t.Context(), client.Acceptance{Force: true, Expires: time.Now().Add(time.Hour), Review: client.Review{
		Spec: "permit", Transitions: []*client.Transition{{From: "submitted", Action: "print", To: "printed"}}, Owner: "tests", Reason: "urgent permits",
	}})
	p.must(err)
	p.waiting = p.run("submit submitted").GetId()
	p.round()
	return p
}

func (p *permits) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *permits) apply(fields string) *client.Applied {
	applied, err := p.c.ApplyYAML(p.t.Context(), "permit.yaml", []byte(permitSpec+fields))
	p.must(err)
	return applied
}

func (p *permits) note(resp *client.StepResponse, err error) *client.StepResponse {
	if deviation := (*client.DeviationError)(nil); err != nil && !errors.As(err, &deviation) {
		p.t.Errorf("a step of a permit: %v", err)
		return nil
	}
	p.responses[resp.GetId()] = append(p.responses[resp.GetId()], resp)
	return resp
}

// run reports the steps "ACTION [STATE][ after ACTION]; ..." of a new instance, and returns the last response.
func (p *permits) run(steps string) (last *client.StepResponse) {
	id := fmt.Sprint("permit-", len(p.responses))
	p.note(p.c.Init(p.t.Context(), "permit", id))
	for text := range strings.SplitSeq(steps, "; ") {
		text, cause, follows := strings.Cut(text, " after ")
		action, state, _ := strings.Cut(text, " ")
		opts := []client.StepOption{client.WithEventTime(time.Now().AddDate(0, 0, -len(p.responses))), client.WithRequestID(action)}
		if follows {
			opts = append(opts, client.WithAfter(cause))
		}
		last = p.note(p.c.Transition(p.t.Context(), id, action, state, opts...))
	}
	return last
}

func (p *permits) round() {
	if resp := p.run(acceptedRun); resp.GetVerdict() != client.VerdictOK {
		p.t.Errorf("the accepted step: %v", resp)
	}
	p.run(wrongTargetRun)
	p.run("grant granted; print printed")
	p.run("mislay mislaid; forge forged; grant granted")   // it times out too
	p.run("print printed after grant; grant after submit") // the first cause never comes
	p.run("submit; print after grant; grant")              // the held step needs a state, and is lost
}

// load reports steps until stop is called. No other method may be called meanwhile.
func (p *permits) load() (stop func()) { return keepCalling(p.t, p.round) }

// keepCalling calls f at once, and then ten times a second at most. Stop calls it a last time.
func keepCalling(t *testing.T, f func()) (stop func()) {
	f()
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	work.Go(func() {
		for ctx.Err() == nil && !t.Failed() {
			f()
			wait(100 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		work.Wait()
		f()
	}
}

// checkStored checks that the histories have the verdicts of the responses.
func (p *permits) checkStored() {
	var steps, forbidden, held, timeouts int
	for id, responses := range p.responses {
		page, err := p.c.HistoryPage(p.t.Context(), id, "")
		p.must(err)
		if page.GetInstance().GetTimedOut() {
			timeouts++
		}
		for _, r := range responses {
			if steps++; r.GetHeld() != nil {
				held++
				continue
			}
			if r.GetSeq() > uint64(len(page.GetSteps())) {
				p.t.Fatalf("the history lacks %v", r)
			}
			stored := page.GetSteps()[r.GetSeq()-1]
			if stored.GetState() != r.GetState() || r.GetVerdict() != client.VerdictPending && stored.GetVerdict() != r.GetVerdict() {
				p.t.Fatalf("the response was %v\nthe history has %v", r, stored)
			}
			if stored.GetConformance() == "forbidden" {
				forbidden++
			}
		}
	}
	p.t.Logf("%d steps of permits: %d forbidden, %d held, %d timeouts", steps, forbidden, held, timeouts)
	if forbidden == 0 || timeouts == 0 || held == 0 {
		p.t.Error("the load lacks one of these kinds")
	}
}

// checkUpgraded checks that steps are looked up, and that the acceptance holds, in the old version and in a new one.
func (p *permits) checkUpgraded() {
	want := func(conformance string, resp *client.StepResponse) {
		p.t.Helper()
		if resp.GetConformance() != conformance || resp.GetRejected() != (conformance == "forbidden") {
			p.t.Errorf("got %v, want %s", resp, conformance)
		}
	}
	want("ok", p.run(acceptedRun))
	want("forbidden", p.run(wrongTargetRun))
	want("forbidden", p.note(p.c.Transition(p.t.Context(), p.waiting, "refuse", "printed")))
	if applied := p.apply("cause_timeout: 3s\n"); applied.GetAcceptancesKeptCount() != 1 {
		p.t.Errorf("the acceptance does not carry over: %v", applied)
	}
	want("ok", p.run(acceptedRun))
	want("forbidden", p.run(wrongTargetRun))
}
