package model

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shownOccurrences is how many instances of one deviation the command shows.
const shownOccurrences = 20

// deviationOrders has the values of --sort.
var deviationOrders = map[string]spexv1.DeviationOrder{
	"worst": spexv1.DeviationOrder_DEVIATION_ORDER_WORST,
	"last":  spexv1.DeviationOrder_DEVIATION_ORDER_LAST_SEEN,
	"first": spexv1.DeviationOrder_DEVIATION_ORDER_FIRST_SEEN,
	"count": spexv1.DeviationOrder_DEVIATION_ORDER_COUNT,
}

// deviationsFlags are the flags of spex deviations.
type deviationsFlags struct {
	spec, since, until  string
	search, owner, sort string
	unassigned          bool
	states, kinds       []string
	limit               int
	unreviewed, summary bool
	gates               view.Gates
	global              string
}

// NewDeviationsCommand returns the command spex deviations.
func NewDeviationsCommand(a *cli.App) *cobra.Command {
	var f deviationsFlags
	cmd := &cobra.Command{
		Use:   "deviations [DEVIATION]",
		Short: "List what is wrong, and what was not checked",
		Long: `List every way in which your systems differ from their specifications, the worst first:
forbidden, unclear and new steps, broken rules, missed deadlines and timeouts.
Below them, NOT CHECKED lists possible deviations, which a missing step or another order of the
steps could explain, and all else that Spex could not check. These entries are grouped by what
you have to do. Every entry has an id and a state. Give the id as DEVIATION to see the details:
the newest instances, and what they have in common or what to do about them.

  back   it has happened again after it was fixed
  open   nobody has decided on it
  known  somebody answers for it, and it may go on
  fixed  it was marked so, rejected in a review, or the newest version allows it

The text leaves out what is fixed, unless --state asks for it; JSON has it.
'spex deviations mark' sets the state, and 'spex deviations instances' lists what needs repair.

--fail-on-deviation makes the list a gate. It fails for every entry that is open or back, also
under NOT CHECKED, and if nothing was checked. It does not fail for a note, or for a deviation
that the on_error of its specification accepts. With --fail-on-unchecked=false, the entries
under NOT CHECKED fail only if they may hide any deviation, like a source that is not read.
--search, --owner, --unassigned, --state, --unreviewed and --limit do not change the gate. In
JSON, they and --kind select only deviations.

--since and --until select by when Spex received a step. A deviation's count still covers all
time.

--summary says why steps and records were ignored:

  repeated       a duplicate
  unchanged      it has no action, and left the instance in its state
  unmatched      it fits no step of its mapping
  skip_unknown   its instance is unknown, and it asked to be ignored then
  already_begun  it would begin an instance that exists
  deleted        it deleted its instance, or was held when its instance was erased
  came_again     it was unchecked until it was sent or read again`,
		Example: `  spex deviations
  spex deviations --state open,back --kind rule_broken --since 24h
  spex deviations --search refund --owner payments --sort last
  spex deviations --spec order --fail-on-deviation
  spex deviations 3f2a91c07e`,
		Args: cli.RangeArgs(0, "DEVIATION"),
		RunE: func(cmd *cobra.Command, ids []string) error {
			f.global = falsealarm.GlobalFlags(cmd)
			req, err := f.request(ids, a)
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error { return f.list(cmd.Context(), a, c, req) })
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.spec, "spec", "", "only entries of this specification")
	flags.StringVar(&f.search, "search", "", "only entries with these `words` in their title, description, specification, owner or note")
	flags.StringVar(&f.owner, "owner", "", "only entries of this owner")
	flags.BoolVar(&f.unassigned, "unassigned", false, "only entries without an owner")
	flags.StringVar(&f.sort, "sort", "", "`order` of the list: worst, last (seen), first (seen) or count")
	flags.StringSliceVar(&f.states, "state", nil, "only these `states`: back, open, known, fixed")
	flags.StringSliceVar(&f.kinds, "kind", nil, "only these `kinds`: step, rule_broken, rule_overdue, timeout, lost, unlisted")
	flags.StringVar(&f.since, "since", "", "only what the cluster received from this `time` on: 24h, 7d, 2026-12-01 or 2026-12-01T18:00:00Z; the counts still cover all time")
	flags.StringVar(&f.until, "until", "", "only what the cluster received up to this `time`")
	flags.IntVar(&f.limit, "limit", api.DefaultDeviations, "list at most this many; those that fail a gate stay, except with --sort last, first or count")
	f.gates.Flags(cmd)
	flags.BoolVar(&f.unreviewed, "unreviewed", false, "the same as --state open,back")
	flags.BoolVar(&f.summary, "summary", false, "also show how much of each reporter's input was judged, ignored and unchecked; with -o json, print an object that also has the possible deviations, what was checked, and what was not")
	for name, words := range map[string][]string{"state": triage.States(), "kind": triage.Kinds(), "sort": slices.Sorted(maps.Keys(deviationOrders))} {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)) // the flags exist
	}
	cmd.AddCommand(newMarkCommand(a), newAssignCommand(a), newAffectedCommand(a))
	return cmd
}

func (f deviationsFlags) request(ids []string, a *cli.App) (req *spexv1.ListDeviationsRequest, err error) {
	if f.limit < 1 || f.limit > api.MaxDeviations {
		return nil, cli.Usagef("--limit must be from 1 to %d", api.MaxDeviations)
	}
	req = &spexv1.ListDeviationsRequest{
		Spec: f.spec, Ids: ids, States: f.states, Kinds: f.kinds, Limit: uint32(f.limit), Unreviewed: f.unreviewed,
		Search: f.search, Owner: f.owner, Unassigned: f.unassigned,
	}
	if len(ids) > 0 {
		req.Occurrences = shownOccurrences
	}
	order, known := deviationOrders[f.sort]
	switch {
	case known:
		req.Order = order
	case f.sort != "":
		return nil, cli.Usagef("--sort must be worst, last, first or count")
	case a.Options.Output != cli.OutputJSON: // programs rely on the order by count
		req.Order = spexv1.DeviationOrder_DEVIATION_ORDER_WORST
	}
	return req, f.setRange(req, a.Now()) // so that a mistake shows without a server; list sets it by the cluster's clock
}

// setRange gives a request the times of --since and --until.
func (f deviationsFlags) setRange(req *spexv1.ListDeviationsRequest, now time.Time) (err error) {
	if req.Since, err = view.ParsePast(f.since, now, 0); err != nil {
		return cli.Usagef("--since: %v", err)
	}
	if req.Until, err = view.ParsePast(f.until, now, 24*time.Hour); err != nil {
		return cli.Usagef("--until: %v", err)
	}
	return nil
}

func (f deviationsFlags) list(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ListDeviationsRequest) error {
	if req.Since != nil || req.Until != nil {
		now, err := view.ClusterClock(ctx, a, c)
		if err != nil {
			return err
		}
		if err := f.setRange(req, now()); err != nil {
			return err
		}
	}
	req.WithDue = f.gates.Any()
	hidesFixed := a.Options.Output != cli.OutputJSON && len(req.GetIds())+len(f.states) == 0 && !f.unreviewed
	if hidesFixed {
		req.States = []string{triage.Back, triage.Open, triage.Known}
	}
	resp, err := f.gates.List(ctx, a, c, req)
	if err != nil {
		return err
	}
	one, incomplete := len(req.GetIds()) > 0, triage.Incomplete(resp)
	if incomplete != nil && len(resp.GetFailures()) == 0 && (one || a.Options.Output == cli.OutputJSON) { // else the list or the error says it
		a.Warnf("the list is not complete. %s", incomplete.GetText())
	}
	for _, b := range triage.AllBlindSpots(resp) {
		if one && b.GetId() == req.GetIds()[0] {
			err := a.Emit([]view.BlindSpotJSON{view.BlindSpotToJSON(b)}, func(w io.Writer, p cli.Painter) { drawBlindSpot(w, p, b, resp) })
			return cmp.Or(err, f.gates.Check(resp))
		}
	}
	if one && len(resp.GetList())+len(resp.GetFailures()) == 0 {
		return cli.AnswerNo("the namespace %q has no deviation %s that these options select: 'spex deviations' lists the ids", a.Namespace(), req.GetIds()[0])
	}
	list := listToJSON(resp)
	var diagnosis *spexv1.DiagnoseResponse
	if one && len(list) > 0 {
		diagnosis = diagnose(ctx, a, c, list[0].ID)
		list[0].Diagnosis = diagnosisToJSON(diagnosis)
	}
	var document any = summaryJSON{view.VerdictToJSON(resp), list, cli.MapSlice(resp.GetAccounts(), accountToJSON)}
	filtered := one || len(f.states)+len(f.kinds) > 0 || triage.Searches(req)
	if !f.summary && filtered {
		document = list
	} else if !f.summary {
		document = withUnchecked(list, resp)
	}
	shown := selectBlindSpots(resp, req)
	err = a.Emit(document, func(w io.Writer, p cli.Painter) {
		if one && len(list) > 0 {
			drawDeviation(w, p, resp.GetList()[0], resp, diagnosis, changesOf(ctx, c, resp.GetList()[0]))
			advise(ctx, w, c, resp.GetList()[0], f.global)
		} else {
			view.DrawDeviations(w, p, shown, view.ListStyle{ShowSpec: f.spec == ""})
		}
		if n := countFixed(resp, req); hidesFixed && n > 0 {
			cli.Printf(w, "Not shown: %d fixed. To see what is fixed, add --state fixed.\n", n)
		}
		if f.summary {
			view.DrawAccounts(w, p, resp.GetAccounts())
		}
	})
	if err != nil {
		return err
	}
	if s := resp.GetSummary(); a.Options.Output == cli.OutputJSON && !f.summary && s.GetNothingChecked() && !f.gates.Any() {
		a.Warnf("%s", s.GetGate())
	}
	bareList := a.Options.Output == cli.OutputJSON && !f.summary && !filtered
	if n := resp.GetSummary().GetPossible(); n > 0 && bareList {
		a.Warnf("this list leaves out %s: add --summary", cli.Plural(n, "possible deviation"))
	}
	for _, o := range resp.GetOverflow() {
		if !one && !o.GetLastStoredTime().AsTime().Before(req.GetSince().AsTime()) {
			a.Warnf("%s version %d has too many distinct deviations to list all. Not listed: %s, %d forbidden and %d unclear, the last at %s", o.GetSpec(), o.GetSpecVersion(),
				cli.Plural(o.GetSteps(), "step"), o.GetForbiddenSteps(), o.GetUnclearSteps(), cli.ShowSecond(o.GetLastStoredTime().AsTime()))
		}
	}
	showsBlindSpots := a.Options.Output != cli.OutputJSON && len(triage.AllBlindSpots(shown)) > 0
	if triage.Searches(req) && len(list) == 0 && !showsBlindSpots {
		a.Notef("No deviation matches these filters. The summary also counts those that do not match.")
	}
	if resp.GetListTruncated() {
		a.Notef("There are more deviations: raise --limit, which is %d.", f.limit)
	}
	if failures := resp.GetFailures(); len(failures) > 0 {
		return &client.PartialError{Failures: failures}
	}
	return f.gates.Check(resp)
}

// selectBlindSpots returns the list for the text: resp with only those blind spots that match the filters of req, or say that the list is
// not complete.
func selectBlindSpots(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest) *spexv1.ListDeviationsResponse {
	shown := &spexv1.ListDeviationsResponse{List: resp.List, Summary: resp.Summary, Checked: resp.Checked, Rules: resp.Rules}
	for _, b := range triage.AllBlindSpots(resp) {
		if b == triage.Incomplete(resp) || triage.MatchesFilters(req, b) {
			shown.BlindSpots = append(shown.BlindSpots, b)
		}
	}
	return shown
}

// countFixed counts the deviations and blind spots that are fixed, and match the other filters of req.
func countFixed(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest) uint32 {
	n := resp.GetSummary().GetFixed()
	if facets := resp.GetFacets(); facets != nil { // a server without them cannot search
		n = facets.GetStates()[triage.Fixed]
	}
	fixed := proto.CloneOf(req)
	fixed.States = []string{triage.Fixed}
	for _, b := range resp.GetMarkedBlindSpots() {
		if triage.MatchesFilters(fixed, b) {
			n++
		}
	}
	return n
}

func newMarkCommand(a *cli.App) *cobra.Command {
	var req spexv1.MarkDeviationsRequest
	var until string
	cmd := &cobra.Command{
		Use:   "mark STATE DEVIATION...",
		Short: "Mark deviations as fixed, known or open",
		Long: `Set the state of deviations, of possible deviations, or of other entries under NOT CHECKED.
'spex deviations' shows their ids.

  fixed  it should not happen again. If it does, it is back: it stands first, is notified,
         and fails a gate. With --release, the steps of earlier releases do not bring it back
  known  it may go on. It is still counted, but not notified, and fails no gate. This needs
         --owner and --note
  open   take a decision back

It needs the role owner, and 'spex changes' shows who did it.`,
		Example: `  spex deviations mark fixed 3f2a91c07e --release 4.2
  spex deviations mark known 3f2a91c07e --owner payments --note 'ticket 4711' --until 30d`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cli.Usagef("give a STATE (fixed, known or open) and the id of at least one DEVIATION")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			req.State, req.Ids = args[0], args[1:]
			if until != "" {
				end, err := parseExpiry(until, a.Now())
				if err != nil {
					return cli.Usagef("--until: %v", err)
				}
				req.Until = timestamppb.New(end)
			}
			if err := api.CheckMark(&req); err != nil {
				return cli.Usagef("%v", api.ErrorOf(err).Message)
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if until != "" {
					end, err := expiryInCluster(cmd.Context(), a, c, "--until", until)
					if err != nil {
						return err
					}
					req.Until = timestamppb.New(end)
				}
				return markDeviations(cmd.Context(), a, c, &req)
			})
		},
	}
	cmd.Flags().StringVar(&req.Owner, "owner", "", "the person or team that answers for it")
	cmd.Flags().StringVar(&req.Note, "note", "", "why, for those who read the list")
	cmd.Flags().StringVar(&req.Release, "release", "", "for fixed: the release that has the fix, as its steps name it")
	cmd.Flags().StringVar(&until, "until", "", "when a known deviation is open again: a duration, a day or a time (default: never)")
	return cmd
}

func newAssignCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "assign OWNER DEVIATION...",
		Short: "Give deviations an owner, and leave their states as they are",
		Long: `Name the person or team that looks after deviations, or after entries under NOT CHECKED. An entry
that is open or back stays so. An empty OWNER removes the owner.

It needs the role owner, and 'spex changes' shows who did it.`,
		Example: "  spex deviations assign payments 3f2a91c07e",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cli.Usagef("give an OWNER and the id of at least one DEVIATION")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &spexv1.MarkDeviationsRequest{Assign: true, Owner: args[0], Ids: args[1:]}
			if err := api.CheckMark(req); err != nil {
				return cli.Usagef("%v", api.ErrorOf(err).Message)
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error { return markDeviations(cmd.Context(), a, c, req) })
		},
	}
}

// markDeviations sends a request, and shows its deviations as they are afterwards.
func markDeviations(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.MarkDeviationsRequest) error {
	resp, err := c.MarkDeviations(ctx, req)
	if err != nil {
		return err
	}
	marked := markedJSON{resp.GetChanged(), cli.MapSlice(resp.GetDeviations(), deviationToJSON), cli.MapSlice(resp.GetBlindSpots(), view.BlindSpotToJSON)}
	return a.Emit(marked, func(w io.Writer, _ cli.Painter) {
		for _, b := range resp.GetBlindSpots() {
			cli.Printf(w, "%s is %s: %s\n", b.GetId(), b.GetState(), b.GetTitle())
		}
		for _, d := range resp.GetDeviations() {
			cli.Printf(w, "%s is %s: %s\n", d.GetId(), d.GetState(), triage.Caption(d))
			if req.GetAssign() || req.GetRelease() != "" {
				cli.Printf(w, "  %s\n", cmp.Or(view.ShowTriage(d), "it has no owner"))
			}
		}
	})
}

// markedJSON is the document of `spex deviations mark`.
type markedJSON struct {
	Changed    bool                 `json:"changed"`               // false if all had this state already
	Deviations []deviationJSON      `json:"deviations"`            // in their new state
	BlindSpots []view.BlindSpotJSON `json:"blind_spots,omitempty"` // the same for what was not checked
}
