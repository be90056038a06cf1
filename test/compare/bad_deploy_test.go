//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var servers = flag.String("servers", "", "the spex that the benchmarks start, with its flags")

// namedSystem returns the system of a flag such as -servers, or skips the benchmark.
func namedSystem(b *testing.B, named string) *system {
	command := strings.Fields(named)
	if len(command) == 0 {
		b.Skip("name a binary of spex with -servers")
	}
	binary, err := locate(command[0])
	check(b, err)
	return &system{binary: binary, client: binary, flags: command[1:]}
}

// deploy is a release of a program: it reports a transition of an order with this action and state.
type deploy struct {
	name   string
	report func(t *typesv1.Transition, id string) (action, state string)
}

// BenchmarkBadDeploy compares the processor time of three servers for orders with seven forbidden steps to that for
// correct orders. Each iteration is one run of every deploy; the results are medians.
func BenchmarkBadDeploy(b *testing.B) {
	c, err := namedSystem(b, *servers).start(b.Context(), filepath.Join(b.TempDir(), "cluster"), false)
	defer func() { check(b, c.stop()) }()
	check(b, err)
	m, err := client.Dial(b.Context(), client.Options{Addresses: c.ports.client})
	check(b, err)
	defer m.Close()
	deploys := []deploy{
		{"correct", func(t *typesv1.Transition, _ string) (string, string) { return t.Action, t.To }},
		{"renamed-actions", func(t *typesv1.Transition, _ string) (string, string) { return t.Action + "-v2", t.To }},
		{"renamed-states", func(t *typesv1.Transition, _ string) (string, string) { return t.Action, t.To + "-v2" }},
		{"ever-new-states", func(t *typesv1.Transition, id string) (string, string) { return t.Action, t.To + "-" + id[:8] }},
	}
	found := map[string][]float64{}
	for b.Loop() {
		correct := deploys[0].cost(b, c, m)
		found["µs/correct-step"] = append(found["µs/correct-step"], correct)
		for _, d := range deploys[1:] {
			found["x-"+d.name] = append(found["x-"+d.name], d.cost(b, c, m)/correct)
		}
	}
	for unit, runs := range found {
		slices.Sort(runs)
		b.ReportMetric(runs[len(runs)/2], unit)
		b.Logf("%s: %.2f", unit, runs)
	}
}

// cost sends orders, and returns the microseconds that the servers used for each step, the initialisation included.
func (d deploy) cost(b *testing.B, c *cluster, m client.Manager) float64 {
	const inFlight, ordersEach, steps = 256, 4, 7
	s := &typesv1.Specification{Name: d.name, FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}
	for i := range steps {
		s.Transitions = append(s.Transitions, &typesv1.Transition{From: fmt.Sprint("status-", i), Action: fmt.Sprint("action-", i), To: fmt.Sprint("status-", i+1)})
	}
	_, err := m.ApplySpecification(b.Context(), s)
	check(b, err)
	before, err := c.used()
	check(b, err)
	var senders sync.WaitGroup
	errs := make([]error, inFlight)
	for i := range errs {
		senders.Go(func() {
			for n := 0; n < ordersEach && errs[i] == nil; n++ {
				errs[i] = d.order(b, m, s)
			}
		})
	}
	senders.Wait()
	after, err := c.used()
	check(b, errors.Join(append(errs, err)...))
	return float64((after - before).Microseconds()) / (inFlight * ordersEach * (steps + 1))
}

func (d deploy) order(b *testing.B, m client.Manager, s *typesv1.Specification) error {
	id := uuid.NewString()
	if _, err := m.Init(b.Context(), s.Name, id, client.WithMeta(map[string]string{"note": strings.Repeat("x", 196)})); err != nil {
		return err
	}
	for _, t := range s.Transitions {
		action, state := d.report(t, id)
		_, err := m.Transition(b.Context(), id, action, state)
		if _, deviates := errors.AsType[*client.DeviationError](err); err != nil && !deviates {
			return err
		}
	}
	return nil
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
