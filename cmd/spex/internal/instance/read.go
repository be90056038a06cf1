package instance

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func newInstanceGetCommand(a *cli.App) *cobra.Command {
	var stale, example, single bool
	var newest int
	var page string
	cmd := &cobra.Command{
		Use:   "get ID",
		Short: "Show an instance and its history",
		Long: `Show an instance and its kept steps, oldest first, with their data and conformance,
what rules found, and the timeouts between them. Held and lost steps follow. The
conformance of the instance is the worst one of its steps. If it is overdue, was late,
broke a rule or lost a step, that follows: "ok, but overdue". If it is not fully
checked, it is "unchecked", and each reason follows. A possible deviation also
stands at its step, with what would decide it.

The steps are in the order in which they happened. SEQ counts their arrivals. A note
marks a step that arrived late, and one whose result a late step has revised.

If 'spex attach' wrote the specification, each transaction has one line, with the columns
and the child rows that it changed. Sums are left out if the history lacks earlier rows.
--steps shows the single steps, as -o json does.

With --history N the command shows only the N steps that arrived last, newest first,
and how to read the steps before them.

With --example it prints the instance as a run for 'spex spec test', with all its data.
Add that to a file of examples, and the incident becomes a test.

The response reflects every write that was acknowledged before. With --stale any
replica responds from its own state, even if its shard has no leader.`,
		Args: cli.ExactArgs("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if newest < 0 || newest > client.MaxPage {
				return cli.Usagef("--history must be from 1 to %d, or 0 for all kept steps", client.MaxPage)
			}
			if page != "" && newest == 0 {
				return cli.Usagef("--page continues a history that --history N began: give the same N")
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if example {
					return printExample(cmd.Context(), a, c, args[0], stale)
				}
				read := readInstance
				if newest > 0 {
					read = func(ctx context.Context, c *client.Client, id string, stale bool) (InstanceHistoryJSON, error) {
						return readNewest(ctx, c, id, stale, newest, page)
					}
				}
				out, err := read(cmd.Context(), c, args[0], stale)
				if err != nil {
					return err
				}
				out.singleSteps = single
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawInstance(w, p, out, newest) })
			})
		},
	}
	cmd.Flags().IntVar(&newest, "history", 0, "show the last `N` steps, newest first (default: all, oldest first)")
	cmd.Flags().StringVar(&page, "page", "", "with --history: continue where the previous page ended")
	cmd.Flags().BoolVar(&stale, "stale", false, "accept the response of any replica, which may lag behind")
	cmd.Flags().BoolVar(&example, "example", false, "print the instance as a run for 'spex spec test'")
	cmd.Flags().BoolVar(&single, "steps", false, "show the single steps of each transaction")
	cmd.MarkFlagsMutuallyExclusive("example", "history")
	return cmd
}

// readHistory reads an instance with all steps that are kept, in the order of their arrival.
func readHistory(ctx context.Context, c *client.Client, id string, stale bool) (got *spexv1.GetInstanceResponse, steps []*spexv1.Step, err error) {
	var opts []client.ReadOption
	if stale {
		opts = append(opts, client.Stale())
	}
	got, err = c.Get(ctx, id, opts...)
	if err != nil {
		return nil, nil, err
	}
	// The history is read after the instance, so it may be newer, but never older. Steps beyond the
	// seq of the instance came later and are left out.
	for step, err := range c.History(ctx, id, append(opts, client.MinIndex(got.GetRead().GetIndex()))...) {
		if err != nil {
			return nil, nil, err
		}
		if step.GetSeq() > got.GetInstance().GetSeq() {
			break
		}
		steps = append(steps, step)
	}
	return got, steps, nil
}

// readInstance reads an instance with all steps that are kept.
func readInstance(ctx context.Context, c *client.Client, id string, stale bool) (InstanceHistoryJSON, error) {
	got, steps, err := readHistory(ctx, c, id, stale)
	if err != nil {
		return InstanceHistoryJSON{}, err
	}
	out := InstanceHistoryJSON{
		InstanceJSON: InstanceToJSON(got.GetInstance()),
		History:      historyToJSON(steps),
		Positions:    cli.MapSlice(got.GetInstance().GetPositions(), positionToJSON),
		Links:        append([]string{}, got.GetInstance().GetLinks()...),
		MoreLinks:    got.GetInstance().GetMoreLinks(),
		HeldSteps:    heldStepsToJSON(got.GetHeld()),
		LostSteps:    cli.MapSlice(got.GetLost(), lostStepToJSON),
		Read:         readToJSON(got.GetRead(), stale),
	}
	if len(steps) > 0 {
		out.FirstKeptSeq = steps[0].GetSeq()
	}
	return out, nil
}

// readNewest reads a page of the history from its end, in one request.
func readNewest(ctx context.Context, c *client.Client, id string, stale bool, n int, page string) (InstanceHistoryJSON, error) {
	opts := []client.ReadOption{client.NewestFirst(), client.PageSize(uint32(n))}
	if stale {
		opts = append(opts, client.Stale())
	}
	got, err := c.HistoryPage(ctx, id, page, opts...)
	if err != nil {
		return InstanceHistoryJSON{}, err
	}
	out := InstanceHistoryJSON{
		InstanceJSON: InstanceToJSON(got.GetInstance()),
		FirstKeptSeq: got.GetFirstKeptSeq(),
		History:      historyToJSON(got.GetSteps()),
		Positions:    cli.MapSlice(got.GetInstance().GetPositions(), positionToJSON),
		Links:        append([]string{}, got.GetInstance().GetLinks()...),
		MoreLinks:    got.GetInstance().GetMoreLinks(),
		HeldSteps:    heldStepsToJSON(got.GetHeld()),
		LostSteps:    cli.MapSlice(got.GetLost(), lostStepToJSON),
		NextPage:     got.GetNextPageToken(),
		Read:         readToJSON(got.GetRead(), stale),
	}
	slices.Reverse(out.History)
	return out, nil
}

// drawInstance shows an instance with its history. newest is the number of steps that --history asked
// for, or 0 for the whole history.
func drawInstance(w io.Writer, p cli.Painter, i InstanceHistoryJSON, newest int) {
	var l cli.Pairs
	l.Add("id", i.ID)
	l.Add("spec", fmt.Sprintf("%s version %d", i.Spec, i.SpecVersion))
	l.Add("state", i.State)
	l.Add("steps", i.Seq)
	l.Add("conformance", i.conformanceCell())
	i.addDoubts(&l)
	i.eachRuleOutcome(func(outcome string, rules cli.Cell) { l.Add(outcome, rules) })
	for _, e := range i.Expected {
		l.Add("expects", e.cell())
	}
	for _, key := range slices.Sorted(maps.Keys(i.Meta)) {
		l.Add("meta "+key, i.Meta[key])
	}
	if links := strings.Join(i.Links, ", "); i.MoreLinks {
		l.Add("links", links+", and earlier ones that are not kept")
	} else if links != "" {
		l.Add("links", links)
	}
	for _, at := range i.Positions {
		l.Add("read to", at.String())
	}
	if i.Adopted {
		l.Add("adopted", time.Time(i.CreatedAt))
	} else {
		l.Add("created", time.Time(i.CreatedAt))
	}
	l.Add("updated", time.Time(i.UpdatedAt))
	switch deadline := time.Time(i.Deadline); {
	case i.TimedOut:
		l.Add("timed out", cli.Cell{Text: "at " + cli.ShowTime(deadline), Style: cli.Warn})
	case !deadline.IsZero():
		l.Add("deadline", deadline)
	}
	if at := time.Time(i.PruneAt); !at.IsZero() {
		l.Add("pruned after", at)
	}
	l.Add("shard", i.Shard)
	if i.Read.Consistency == "stale" {
		age := time.Duration(i.Read.AgeSeconds * float64(time.Second)).Round(time.Millisecond)
		l.Add("read", cli.Cell{Text: fmt.Sprintf("stale, at index %d, at most %v old", i.Read.Index, age), Style: cli.Warn})
	}
	l.Write(w, p)
	cli.Println(w, "")

	happened := slices.DeleteFunc(slices.Clone(i.History), func(s stepJSON) bool { return s.Kind == kindSetAside })
	if !i.singleSteps && slices.ContainsFunc(happened, func(s stepJSON) bool { return s.fold != nil }) {
		drawTransactions(w, p, happened)
	} else {
		drawSteps(w, p, happened)
	}
	drawSetAside(w, i.History)
	drawHeldSteps(w, p, i.HeldSteps)
	drawLostSteps(w, p, i.LostSteps)
	if i.NextPage != "" {
		cli.Printf(w, "Older steps: spex instance get %s --history %d --page %s\n", i.ID, newest, i.NextPage)
		return
	}
	if i.FirstKeptSeq > 1 {
		cli.Printf(w, "Steps before %d are no longer kept.\n", i.FirstKeptSeq)
	}
}

func drawSteps(w io.Writer, p cli.Painter, history []stepJSON) {
	t := cli.NewTable("SEQ", "TIME", "ACTION", "STATE", "CONFORMANCE")
	for _, s := range history {
		t.Row(s.Seq, view.Happened(s.EventTime, s.Time), showAction(s.Action, s.Kind), s.State, stepsCell(s.Conformance, s))
		view.AddNotes(t, s.notes()...)
	}
	t.Write(w, p)
}

func instanceNote(i InstanceJSON) cli.Cell {
	var notes []string
	if i.TimedOut {
		notes = append(notes, "timed out")
	}
	i.eachRuleOutcome(func(outcome string, rules cli.Cell) { notes = append(notes, outcome+": "+rules.Text) })
	notes = append(notes, i.doubtLabels()...)
	return cli.Cell{Text: strings.Join(notes, ", "), Style: cli.Warn}
}
