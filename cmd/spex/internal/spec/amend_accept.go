package spec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// falseAlarmJSON is the answer of spec amend --accept.
type falseAlarmJSON struct {
	File       string                `json:"file"`
	Name       string                `json:"name"`       // the name of the specification
	Deviations []string              `json:"deviations"` // the ids of the accepted deviations
	Written    bool                  `json:"written"`    // the file was changed; never with `--dry-run`
	Added      []view.TransitionJSON `json:"added"`      // the transitions that the file gets
	Implied    []view.TransitionJSON `json:"implied"`    // what it then allows besides these
	Changes    []string              `json:"changes"`    // the changes of rules, timeouts and initial states, in words
	Warnings   []string              `json:"warnings"`   // side effects, and the instances that kept their version
	Version    uint64                `json:"version"`    // the version that was applied; 0 with `--dry-run`
	Moved      uint64                `json:"moved"`      // the instances that moved to that version
	Fixed      bool                  `json:"fixed"`      // all is done, and the deviations are marked fixed

	Deferred uint64 `json:"deferred,omitempty"` // the finished instances that move only with their next step
}

// falseAlarm is what spec amend --accept or --instance does to one specification. It prepares everything before it changes anything, and each change can be repeated.
type falseAlarm struct {
	flags  amendFlags
	app    *cli.App
	client *client.Client

	// deviations has the oldest first, since one may lead to the state that another leaves.
	deviations []*spexv1.DeviationInfo
	mark       *spexv1.MarkDeviationsRequest
	// base is the version that was the newest at the start.
	base uint64
	// applied is that version, and old what document means.
	applied, old      *spec.Specification
	editor            *falsealarm.Editor
	document, amended []byte
	// next is what amended means.
	next *spec.Specification
	// unchecked counts the instances that lack earlier steps for a changed rule. With hasMapping, its next revision brings these back.
	unchecked  uint64
	hasMapping bool
	out        falseAlarmJSON
}

// acceptDeviations runs spec amend --accept. Without a file, it searches for one.
func (f amendFlags) acceptDeviations(ctx context.Context, a *cli.App, file string) error {
	var within *time.Duration
	if f.within == "none" {
		within = new(time.Duration)
	} else if f.within != "" {
		limit, err := spec.ParseDuration(f.within)
		if err != nil {
			return cli.Usagef("--within: %q is neither a duration such as 15m or 2d, nor none", f.within)
		}
		within = &limit
	}
	return a.WithClient(ctx, func(c *client.Client) error {
		r := &falseAlarm{flags: f, app: a, client: c, out: falseAlarmJSON{File: file}}
		if err := r.find(ctx); err != nil {
			return err
		}
		if err := r.prepare(ctx, within); err != nil {
			return err
		}
		if f.dryRun {
			return a.Emit(r.out, r.draw)
		}
		a.EndsSlowly("applying the amended file", nil)
		if err := r.apply(context.WithoutCancel(ctx)); err != nil { // Ctrl-C must not come between the file and the cluster
			return err
		}
		err := r.migrate(ctx)
		if err == nil { // the mark covers what instances did before they moved
			_, err = c.MarkDeviations(ctx, r.mark)
			r.out.Fixed = err == nil
		}
		if err != nil {
			err = fmt.Errorf("version %d is applied, but the alarm has not ended, so run the command again: %w", r.out.Version, err)
		}
		return errors.Join(err, a.Emit(r.out, r.draw))
	})
}

// find reads the deviations, which must be of one specification.
func (r *falseAlarm) find(ctx context.Context) error {
	if r.out.File != "" {
		s, _, err := readToAmend(r.app, r.out.File)
		if err != nil {
			return err
		}
		r.out.Name = s.Name
	}
	hasLimit := false
	for _, text := range r.flags.accept {
		d, err := falsealarm.FindDeviation(ctx, r.app, r.client, r.out.Name, text)
		if err != nil {
			return err
		}
		if advice := falsealarm.Advise(ctx, r.client, d); advice.Obstacle != "" {
			return cli.AnswerNo("no change of the file ends %s, since %s; %s", d.GetId(), advice.Obstacle, advice)
		}
		if slices.Contains(r.out.Deviations, d.GetId()) {
			continue
		}
		r.out.Name = d.GetSpec()
		r.out.Deviations = append(r.out.Deviations, d.GetId())
		r.deviations = append(r.deviations, d)
		hasLimit = hasLimit || d.GetKind() == triage.Timeout || d.GetKind() == triage.RuleOverdue
	}
	if r.flags.within != "" && !hasLimit {
		return cli.Usagef("--within is for a missed deadline or a timeout")
	}
	slices.SortStableFunc(r.deviations, func(a, b *spexv1.DeviationInfo) int { return cmp.Compare(triage.FirstAt(a), triage.FirstAt(b)) })
	r.mark = r.flags.mark(r.out.Deviations...)
	if err := api.CheckMark(r.mark); err != nil {
		return cli.Usagef("%v", api.ErrorOf(err).Message)
	}
	return nil
}

// mark returns the request that closes some deviations.
func (f amendFlags) mark(ids ...string) *spexv1.MarkDeviationsRequest {
	note := "accepted into the specification"
	if f.reason != "" {
		note += ": " + f.reason
	}
	return &spexv1.MarkDeviationsRequest{Ids: ids, State: triage.Fixed, Owner: f.owner, Note: note}
}

// prepare amends the document in memory.
func (r *falseAlarm) prepare(ctx context.Context, within *time.Duration) error {
	if err := r.open(ctx, nil); err != nil {
		return err
	}
	r.editor.Within = within
	for _, d := range r.deviations {
		if err := r.editor.Accept(ctx, d, r.comment(d, r.editor.Now)); err != nil {
			return fmt.Errorf("%s cannot take %s, so nothing is changed: %w", r.out.File, d.GetId(), err)
		}
	}
	return r.close()
}

// open reads the newest version and the file, and makes the editor. Without a file, it searches for one.
func (r *falseAlarm) open(ctx context.Context, search falsealarm.Search) error {
	applied, err := readApplied(ctx, r.client, r.out.Name, 0)
	if err != nil {
		return err
	}
	if applied.ofRollout {
		return cli.AnswerNo("a rollout of %q is open, so nothing is changed: end it first, or edit the new file and apply it again", r.out.Name)
	}
	r.base, r.applied = applied.version, applied.spec
	if r.out.File == "" {
		if r.out.File, err = search.Spec(applied.spec); err != nil {
			return err
		}
	}
	old, draft, err := readToAmend(r.app, r.out.File)
	if err != nil {
		return err
	}
	r.old, r.document = old, draft.Document
	now, err := view.ClusterClock(ctx, r.app, r.client)
	if err != nil {
		return err
	}
	r.editor = &falsealarm.Editor{Client: r.client, Draft: draft, Version: r.base, Now: now(), Widen: r.flags.widen}
	return nil
}

// close checks what the editor has made of the document.
func (r *falseAlarm) close() (err error) {
	file, draft := r.out.File, r.editor.Draft
	r.amended = draft.Document
	if r.next, err = compile.Parse(file, r.amended); err != nil {
		return err
	}
	newest := r.applied.Proto()
	r.next = r.next.Replacing(newest)
	// The cluster has the result already if the response to an earlier run was lost.
	if !proto.Equal(r.old.Replacing(newest).Proto(), newest) && !proto.Equal(r.next.Proto(), newest) {
		return cli.AnswerNo("%s differs from version %d of %q, so nothing is changed: update the file, or apply it with 'spex spec apply %s', and run the command again",
			file, r.base, r.old.Name, view.ShellWord(file))
	}
	r.out.Added = cli.MapSlice(r.editor.Added, transitionToJSON)
	r.out.Implied = cli.MapSlice(r.editor.Implied, transitionToJSON)
	r.out.Changes = append([]string{}, draft.Changes...)
	r.out.Warnings = newWarnings(r.old, draft)
	return nil
}

// comment says in the file why it was changed.
func (r *falseAlarm) comment(d *spexv1.DeviationInfo, now time.Time) string {
	reason := cmp.Or(r.flags.reason, "a false alarm")
	return acceptedComment(r.flags.owner, now, fmt.Sprintf("%s; deviation %s, %s", reason, d.GetId(), cli.Plural(d.GetCount(), "time")))
}

// apply changes the file and the cluster. The file comes first, because only it can be taken back without a trace.
func (r *falseAlarm) apply(ctx context.Context) error {
	file := r.out.File
	if !bytes.Equal(r.document, r.amended) {
		if err := replaceFile(file, r.document, r.amended); err != nil {
			return err
		}
		r.out.Written = true
	}
	resp, err := r.client.ApplyWith(ctx, r.next.Proto(), &spexv1.ApplyOptions{Deliberate: true, KeepInstances: true}) // migrate moves fewer
	if err != nil {
		if r.out.Written {
			if undo := replaceFile(file, r.amended, r.document); undo != nil {
				return fmt.Errorf("%s is amended, but applying it failed: %w", file, errors.Join(err, undo))
			}
			r.out.Written = false
		}
		return fmt.Errorf("%s is unchanged, since applying it failed: %w", file, err)
	}
	r.out.Version = resp.GetVersion()
	if previous := resp.GetPreviousVersion(); !slices.Contains([]uint64{0, r.base, r.out.Version}, previous) {
		r.warnf("somebody applied version %d meanwhile, and version %d lacks its changes", previous, r.out.Version)
	}
	return nil
}

// migrate moves the instances to the new version.
func (r *falseAlarm) migrate(ctx context.Context) error {
	progress := r.app.StartProgress(func() string { return "the shards move their instances" })
	moved, err := falsealarm.Migrate(ctx, r.client, r.next, max(r.base, r.out.Version))
	progress.Stop()
	if err != nil {
		return err
	}
	r.out.Moved = moved.GetMoved()
	r.unchecked = moved.GetUnchecked()
	if r.unchecked > 0 && !r.hasMapping {
		r.warnf("a changed rule may be unchecked for %s, whose earlier steps Spex lacks; for rows of a database, 'spex ingest --read-again' brings them back", cli.Plural(r.unchecked, "instance"))
	}
	if n := moved.GetOverdue(); n > 0 {
		r.warnf("a new time limit has passed already for %s", cli.Plural(n, "instance"))
	}
	for _, s := range moved.GetStayed() {
		if s.GetReason() == migration.Deferred {
			r.out.Deferred = s.GetInstances()
			continue
		}
		stayed := stayedJSON{Reason: s.GetReason(), State: s.GetState()}
		why := stayed.why(r.out.Version)
		if stayed.Reason == migration.NotSelected {
			why = "that version has other transitions or another retention; see 'spex spec migrate'"
		} else if !stayed.unwanted() {
			continue
		}
		r.warnf("%s kept an older version, such as %s: %s", cli.Plural(s.GetInstances(), "instance"), strings.Join(s.GetExamples(), ", "), why)
	}
	if falsealarm.HasBusy(moved) {
		return cli.AnswerNo("not all instances could move")
	}
	return nil
}

func (r *falseAlarm) warnf(format string, args ...any) {
	r.out.Warnings = append(r.out.Warnings, fmt.Sprintf(format, args...))
}

func (r *falseAlarm) draw(w io.Writer, p cli.Painter) {
	out := r.out
	switch {
	case out.Written:
		cli.Printf(w, "%s: %s\n", out.File, p.Paint(cli.Good, "amended"))
	case len(out.Added)+len(out.Changes) > 0:
		cli.Printf(w, "%s: nothing is written or applied; these would be the changes\n", out.File)
	default:
		cli.Printf(w, "%s: unchanged; it allows this already\n", out.File)
	}
	for _, t := range out.Added {
		cli.Printf(w, "  + %s\n", t.Show())
	}
	drawEffects(w, out.Implied, out.Changes)
	drawWarnings(w, p, out.Warnings)
	if out.Version != 0 {
		cli.Printf(w, "%s version %d is applied, and %s moved to it\n", out.Name, out.Version, cli.Plural(out.Moved, "instance"))
	}
	if out.Deferred > 0 {
		cli.Printf(w, "%s will move at the next step, if one comes\n", cli.Plural(out.Deferred, "finished instance"))
	}
	if out.Fixed {
		for _, d := range r.deviations {
			cli.Printf(w, "%s is fixed: %s\n", d.GetId(), triage.Caption(d))
		}
	}
}
