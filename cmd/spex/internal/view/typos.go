package view

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/text/wording"
)

// This file warns of names in a selection of instances that nothing in the namespace has. Such a selection finds nothing, or with
// != everything, and reads like a true answer.
//
// It only warns: a script may ask for a state before the specification with it is applied. And it is silent about a kind of names if it
// cannot learn all of them in time.

// SelectionTypos has the flags --spec, --state and --where. Each may be empty.
type SelectionTypos struct{ Spec, State, Where string }

var conformances = []string{
	client.ConformanceOK, client.ConformanceUnchecked, client.ConformanceNew, client.ConformancePending, client.ConformanceUnclear,
	client.ConformanceForbidden,
}

// WarnOfConstants warns of the constants in --where and --state that no instance can have. Commands call it before they change
// anything, since a state may be known only from the instances that are in it.
func (s SelectionTypos) WarnOfConstants(ctx context.Context, a *cli.App, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, SpecLookup)
	defer cancel()
	names := &known{c: c, only: s.Spec}
	if s.State != "" {
		if problem := names.problem(ctx, constant{ofState, s.State}); problem != "" {
			a.Warnf("--state: %s", problem)
		}
	}
	for _, k := range constantsOf(s.Where) {
		if problem := names.problem(ctx, k); problem != "" {
			a.Warnf("--where: %s", problem)
		}
	}
}

// WarnOfNothing warns if --spec or --namespace is unknown. Commands call it when they have found no instance.
func (s SelectionTypos) WarnOfNothing(ctx context.Context, a *cli.App, c *client.Client) {
	if s.Spec != "" {
		WarnUnknownSpec(ctx, a, c, s.Spec)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, SpecLookup)
	defer cancel()
	if names := (&known{c: c}); names.load(ctx) && len(names.versions) == 0 {
		a.Warnf("there is no specification in the namespace %q: check --namespace and SPEX_NAMESPACE", a.Namespace())
	}
}

// problem says why no instance can have a constant. It is empty if one can, or if that is not known.
func (k *known) problem(ctx context.Context, c constant) string {
	if c.of == ofConformance {
		if slices.Contains(conformances, c.text) {
			return ""
		}
		return fmt.Sprintf("there is no conformance %q%s", c.text, instead(c.text, conformances))
	}
	if !k.load(ctx) || len(k.versions) == 0 { // WarnOfNothing speaks of an empty namespace
		return ""
	}
	names, lacks := k.lacks(ctx, c)
	switch {
	case !lacks:
		return ""
	case c.of == ofSpec && k.only != "":
		return fmt.Sprintf("the specification is %q, and never %q", k.only, c.text)
	case c.of == ofSpec:
		return fmt.Sprintf("there is no specification %q%s", c.text, instead(c.text, names))
	case k.only != "":
		return fmt.Sprintf("%s has no %s %q%s", k.only, c.of, c.text, instead(c.text, names))
	}
	return fmt.Sprintf("no specification has a %s %q%s", c.of, c.text, instead(c.text, names))
}

// instead ends a sentence with the name that was probably meant, or else with some of the names.
func instead(text string, names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	near := wording.Suggest(text, names)
	if i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, text) }); i >= 0 {
		near = names[i]
	}
	switch {
	case near != "":
		return fmt.Sprintf(": did you mean %q?", near)
	case len(names) > 0:
		return ": use " + wording.List(names, "or")
	}
	return ""
}
