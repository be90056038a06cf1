package instance

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func newInstanceAdoptCommand(a *cli.App) *cobra.Command {
	var meta []string
	var resync bool
	var at positionFlags
	var when eventTimeFlag
	cmd := &cobra.Command{
		Use:   "adopt SPEC ID STATE",
		Short: "Begin to check an instance that is already under way",
		Long: `Begin to check an instance that is already under way, in the state that it is in now.

The specification must have the state. Timeouts count from now or from --event-time, and
the totals of rules stay unchecked. So does a step from before that time that arrives later.
An instance that Spex already knows is left as it is; with --resync it moves to the state,
whatever state it was in.`,
		Example: "  spex instance adopt order order-17 paid",
		Args:    cli.ExactArgs("SPEC", "ID", "STATE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			pairs, err := parsePairs("--meta", meta)
			if err != nil {
				return err
			}
			opts, err := at.options()
			if err != nil {
				return err
			}
			mode := client.WithSnapshot
			if resync {
				mode = client.WithResync
			}
			opts = append(opts, mode(args[0]), client.WithInstanceMeta(pairs))
			return when.report(cmd.Context(), a, args[1], "", args[2], opts)
		},
	}
	cmd.Flags().StringArrayVar(&meta, "meta", nil, "`key=value` kept with the instance, repeatable")
	cmd.Flags().BoolVar(&resync, "resync", false, "move a known instance to the state, after steps went unreported")
	at.register(cmd)
	when.register(cmd, "when the instance came to the state")
	return cmd
}

// positionFlags say where in its source a step was read.
type positionFlags struct {
	position string
	global   bool
}

func (f *positionFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.position, "position", "", "`source:number` or source:major.minor; nothing happens unless it is after the last one of this source and instance")
	cmd.Flags().BoolVar(&f.global, "global-position", false, "the position orders the records of all instances, like an offset in a log, and so counts after the instance is gone")
}

func (f *positionFlags) options() ([]client.StepOption, error) {
	if f.position == "" {
		if f.global {
			return nil, cli.Usagef("--global-position describes --position: give that too")
		}
		return nil, nil
	}
	colon := strings.LastIndexByte(f.position, ':')
	major, minor, two := strings.Cut(f.position[colon+1:], ".")
	p := &client.Position{Source: f.position[:max(colon, 0)], Global: f.global}
	var err error
	if p.Major, err = strconv.ParseUint(major, 10, 64); err == nil && two {
		p.Minor, err = strconv.ParseUint(minor, 10, 64)
	}
	if err != nil || p.Source == "" {
		return nil, cli.Usagef("--position %q: write the source and one or two whole numbers, like outbox:1207 or outbox:1207.3", f.position)
	}
	return []client.StepOption{client.WithPosition(p)}, nil
}

// observationFlags are the flags of a step that was read from a running system.
type observationFlags struct {
	positionFlags
	from, adopt string
	skip        bool
}

func (f *observationFlags) register(cmd *cobra.Command) {
	f.positionFlags.register(cmd)
	cmd.Flags().StringVar(&f.from, "from-state", "", "`state` that the step came from; it is forbidden if the instance is in another")
	cmd.Flags().StringVar(&f.adopt, "adopt", "", "adopt an unknown instance as one of this `specification`")
	cmd.Flags().BoolVar(&f.skip, "skip-unknown", false, "do nothing if the instance is unknown, instead of failing")
}

func (f *observationFlags) options() ([]client.StepOption, error) {
	opts, err := f.positionFlags.options()
	switch {
	case f.adopt != "" && f.skip:
		return nil, cli.Usagef("--adopt and --skip-unknown both say what happens to an unknown instance: give one of them")
	case f.adopt != "":
		opts = append(opts, client.WithAdopt(f.adopt))
	case f.skip:
		opts = append(opts, client.WithSkipUnknown())
	}
	return append(opts, client.WithFromState(f.from)), err
}

// positionJSON is the last position that an instance has of a source.
type positionJSON struct {
	Source string `json:"source"` // the name of the source
	Major  uint64 `json:"major"`  // positions are ordered by this number
	Minor  uint64 `json:"minor"`  // and then by this one
	Global bool   `json:"global"` // the position orders the records of all instances
}

func positionToJSON(p *client.Position) positionJSON {
	return positionJSON{Source: p.GetSource(), Major: p.GetMajor(), Minor: p.GetMinor(), Global: p.GetGlobal()}
}

func (p positionJSON) String() string { return fmt.Sprintf("%s:%d.%d", p.Source, p.Major, p.Minor) }

func effectName(e client.Effect) string {
	if e == client.EffectStep {
		return "step"
	}
	return view.EnumName(e.String(), "EFFECT_")
}

func stepKindName(k typesv1.StepKind) string {
	if k == typesv1.StepKind_STEP_KIND_UNSPECIFIED {
		return "reported"
	}
	return view.EnumName(k.String(), "STEP_KIND_")
}

// showAction writes the action of a step of a kind for people.
func showAction(action, kind string) string {
	switch {
	case kind == "adopted":
		return "(adopted)"
	case kind == "resynced":
		return "(found after a gap)"
	case kind == "missed":
		return "(missed steps)"
	case kind == "inferred" && action == spec.Unknown:
		return "(no action leads here)"
	case kind == "inferred":
		return steptext.Label(action) + " (inferred)"
	}
	return steptext.Cell(action)
}

// showStep writes the step of a response for people.
func (r stepResultJSON) showStep() string {
	if r.State == "" && r.Duplicate { // a tombstone keeps only the state that the request named
		r.State = "(no longer known: the instance was removed)"
	}
	switch {
	case r.Kind == "adopted":
		return "adopted in " + r.State
	case r.Kind == kindSetAside:
		return "withdrawn: a late step has shown that it did not happen"
	case r.Kind == "resynced":
		return fmt.Sprintf("%s -> %s %s", r.FromState, r.State, showAction(r.Action, r.Kind))
	case r.Kind == "inferred" && r.Action != spec.Unknown:
		return view.ShowTransition(r.FromState, r.Action, r.State) + " (action inferred)"
	}
	return view.ShowTransition(r.FromState, r.Action, r.State)
}

// noStepMeanings says for each effect without a step what happened.
var noStepMeanings = map[string]string{
	"unchanged":    "unchanged: no step was recorded",
	"already_read": "already read: the position is not after the last one of its source",
	"skipped":      "skipped: there is no such instance, and none was adopted",
	"out_of_order": "not checked: the step came too late to take its place, and was dropped",
}

// drawNoStep writes the response to a request that stored no step.
func drawNoStep(w io.Writer, p cli.Painter, r stepResultJSON) {
	cli.Printf(w, "%s  %s\n", p.Paint(cli.Header, r.ID), noStepMeanings[r.Effect])
	if r.Spec != "" {
		var l cli.Pairs
		l.Add("  state", fmt.Sprintf("%s, since step %d", r.State, r.Seq))
		l.Add("  spec", fmt.Sprintf("%s version %d", r.Spec, r.SpecVersion))
		l.Write(w, p)
	}
}
