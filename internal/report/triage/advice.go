package triage

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has what users read about each kind of blind spot: its title, and what to do about it.

// The values of BlindSpot.Task.
const (
	taskWait          = "wait"
	taskSend          = "send"
	taskReport        = "report"
	taskSpecification = "specification"
	taskAccept        = "accept"
)

// Task is one of the five things that a user can do about a blind spot. Name is the value of BlindSpot.Task.
type Task struct{ Name, Heading string }

// Tasks lists the tasks in the order in which lists and the manual show them.
func Tasks() []Task {
	return []Task{
		{taskWait, "Wait, or mend the cluster or source"},
		{taskSend, "Send the missing steps"},
		{taskReport, "Change what you report"},
		{taskSpecification, "Change the specification"},
		{taskAccept, "Accept the unknown past, once"},
	}
}

// Heading returns the heading of the task with a name, or "" if this release does not know the task.
func Heading(task string) string {
	for _, t := range Tasks() {
		if t.Name == task {
			return t.Heading
		}
	}
	return ""
}

// The values of BlindSpot.Group, which says whose matter a blind spot is.
const (
	groupPossible      = "possible"
	groupCluster       = "cluster"
	groupSource        = "source"
	groupReporter      = "reporter"
	groupSpecification = "specification"
	groupWait          = "wait"
)

var (
	// conditionMarks are the marks allowed for a blind spot that describes a present condition, such as a source that is behind. A
	// condition holds or does not, so nobody can call it fixed.
	conditionMarks = []string{Known}
	// eventMarks are the marks allowed for a blind spot that counts events, such as refused steps. Events can stop, and come back.
	eventMarks = []string{Fixed, Known}
	// repairMarks are the marks allowed if each case needs its own repair. They exclude known, which would hide the next case.
	repairMarks = []string{Fixed}
)

// guide says how one kind of blind spot is shown, and what a user can do about it.
type guide struct {
	task, group string
	// marks has the states that a user may give the blind spot. A kind without any ends by itself, or says that the list is not complete.
	marks []string
	// title says what was not checked. {rule}, {source} and {reporter} stand for these names, and {error} for why steps were refused.
	title string
	// clause sums up all blind spots of the kind in the headline of a list. blindSpotClauses says what the words in braces stand for.
	clause string
	// unit is what BlindSpot.Count counts, in the singular, or "" if the kind has no count.
	unit string
	// advice is one sentence on what to do. BlindSpot.Remedy is advice followed by more.
	advice, more string
}

const (
	readAgain   = "For a file or a topic, then run 'spex ingest --read-again'."
	thenMark    = "Then mark this fixed."
	sendAsItWas = "Give each step its original time and request id, so that Spex can put it in its place and check the later steps again."

	// The keys of guides that are neither a kind nor a reason.
	malformedSteps = "malformed"
	outboxRows     = "outbox"
	prunedTotals   = "pruned"
	idInUse        = "instance_identifier_already_in_use"
)

// guides has a guide for each kind of blind spot, and for each reason of a possible deviation. Of the guide for its reason, a possible
// deviation takes only the task: package possible has its words, since instances show them too.
//
// A key of two words is a special case of the kind that it begins with, and has the task and the group of that kind.
var guides = map[string]guide{
	Held: {
		task: taskWait, group: groupWait, marks: conditionMarks, unit: "step",
		title: "steps wait for earlier steps", clause: "{amount} held",
		advice: "Wait for the earlier steps, or find out why they do not arrive.",
		more:   "Spex holds a step until the cause_timeout of its specification has passed, by default for 10 minutes.",
	},
	Pending: {
		task: taskWait, group: groupWait, unit: "step",
		title: "steps are still being checked", clause: "{amount} not judged yet",
		advice: "Try again in a moment.",
	},
	Due: {
		task: taskWait, group: groupWait,
		title: "deadlines are still being checked", clause: "passed deadlines are still being reported",
		advice: "Try again in a moment.",
	},
	Unsettled: {
		task: taskWait, group: groupWait,
		title: "late steps may still change the result", clause: "new findings have not settled",
		advice: "Try again in a moment.", more: "Spex waits for late steps for at most 5 minutes.",
	},
	NotAwaited: {
		task: taskWait, group: groupWait, marks: conditionMarks,
		title: "a drill cannot wait for a deadline or timeout", clause: "deadlines or timeouts outlast a drill",
		advice: "Give the drill a longer --patience to wait, or --expire-deadlines to count what is open as missed.",
		more:   "If it takes days, mark this known. A deadline that is missed is still a deviation.",
	},
	ShardSilent: {
		task: taskWait, group: groupCluster, unit: "shard",
		title: "shards did not respond", clause: "{amount} did not respond",
		advice: "Run 'spex cluster status' to see which are down or behind.",
		more:   "Until all shards respond, the list may lack deviations.",
	},
	OldCatalog: {
		task: taskWait, group: groupCluster,
		title: "specifications and marks may be out of date", clause: "specifications and states may be out of date",
		advice: "Run 'spex cluster status' to see why the catalog has no leader.",
	},
	Truncated: {
		task: taskWait, group: groupCluster,
		title: "too many deviations to list", clause: "some of it could not be read",
		advice: "Ask for one specification at a time, or give the nodes more memory.",
	},
	Upgrade: {
		task: taskWait, group: groupCluster,
		title: "an upgrade is not finished", clause: "timeouts and lost steps may be missing until the upgrade is finished",
		advice: "Try again in a moment, and see 'spex cluster upgrade'.", more: "Until then, the list may lack timeouts and lost steps.",
	},
	LogAhead: {
		task: taskWait, group: groupCluster,
		title: "deadlines are stopped, because a clock was ahead", clause: "no deadline passes",
		advice: "Correct the clocks of the nodes, and see 'spex cluster status'.",
		more:   "Deadlines run again when the real time reaches the time that the wrong clock showed.",
	},
	Unaccounted: {
		task: taskWait, group: groupCluster, marks: eventMarks, unit: "step",
		title: "Spex lost track of steps", clause: "{amount} unaccounted for",
		advice: "Please report this as a bug in Spex.",
	},
	NoSteps: {
		task: taskWait, group: groupReporter, marks: conditionMarks,
		title: "no steps are arriving", clause: "{specifications} without recent steps",
		advice: "Check that your service or source is running.", more: "If you no longer need the specification, delete it.",
	},
	SourceBehind: {
		task: taskWait, group: groupSource, marks: conditionMarks,
		title: "source {source} is behind or stopped", clause: "a source not read{since}",
		advice: "Check that its 'spex ingest' is running, and let it catch up.",
		more:   "Deadlines wait for the source. If it is gone for good, run 'spex ingest release'.",
	},
	SourceLost: {
		task: taskWait, group: groupSource, marks: conditionMarks,
		title: "source {source} leaves out records", clause: "a source has lost records",
		advice: "Change the source or its mapping, so that ingest can read all records.",
	},
	SourceLost + " gap": {
		marks: eventMarks, title: "source {source} had a gap", unit: "gap",
		advice: "Look up the cause of the gap in the log of 'spex ingest', and then mark this fixed.",
		more:   "What happened during a gap cannot be read again. The next gap is listed anew, whatever you mark now.",
	},
	SourceLost + " bad_record": {
		marks: eventMarks, title: "source {source} skipped records", unit: "record",
		advice: "Correct the mapping or the records, which the log of 'spex ingest' names.", more: readAgain,
	},
	SourceLost + " refused_record": {
		marks: eventMarks, title: "steps of source {source} were refused", unit: "step",
		advice: "Correct the mapping or the records, which the log of 'spex ingest' names.", more: readAgain,
	},
	SourceLost + " incomplete": {
		marks: eventMarks, title: "source {source} read records only in part", unit: "record",
		advice: "Correct the mapping or the records, which the log of 'spex ingest' names.", more: thenMark,
	},
	SourceLost + " edited": {
		marks: eventMarks, title: "source {source} changed rows that were counted", unit: "change",
		advice: "Tell the mapping how to take back a row that was counted, as with 'undo'.", more: thenMark,
	},
	SourceLost + " unknown_value": {
		marks: eventMarks, title: "source {source} has unknown values", unit: "record",
		advice: "Add the new values to the mapping, and restart 'spex ingest'.",
		more:   "For a file or a topic, restart it with --read-again.",
	},
	SourceLost + " rival_column": {
		marks: eventMarks, title: "a column of source {source} was guessed", unit: "case",
		advice: "Replay the same log with an option that names the right column.",
		more:   "If the guess was wrong, give another --prefix, and mark the deviations of the first replay as fixed.",
	},
	SourceLost + " no_earlier_state": {
		marks: eventMarks, title: "source {source} has updates without the state before", unit: "update",
		advice: "Set REPLICA IDENTITY FULL on the table.", more: thenMark,
	},
	SourceLost + " no_time": {
		marks: eventMarks, title: "source {source} has no times for deadlines and timeouts", unit: "record",
		advice: "Give each step of the mapping a 'time', and run 'spex ingest --read-again'.",
		more:   "Without it, a step counts from when it is read. Mark this known if the records have no times.",
	},
	SourceLost + " emptied": {
		marks: eventMarks, title: "source {source} emptied a table", unit: "time",
		advice: "Delete the instances of the removed rows with 'spex instance delete', and then mark this fixed.",
		more:   "Otherwise their deadlines pass, and new rows with their ids continue them.",
	},
	SourceLost + " " + outboxRows: {
		marks: eventMarks, title: "rows of {source} were refused", unit: "row",
		advice: "Correct each refused row, and set its column 'refused' to NULL to send it again.",
	},

	LacksStep: {
		task: taskSend, group: groupReporter, marks: eventMarks, unit: "instance",
		title: "a missing step may explain a fault", clause: "{amount} with a missing step",
		advice: "Send the missing step again, which 'spex instance get' names.", more: sendAsItWas,
	},
	Refused: {
		task: taskSend, group: groupReporter, marks: eventMarks, unit: "step",
		title: "steps from {reporter} were refused: {error}", clause: "{amount} refused",
		advice: "Correct the error that Spex returned for each step, and send the step again.", more: sendAsItWas,
	},
	Refused + " " + idInUse: {
		marks: eventMarks, title: "steps from {reporter} have an id that two specifications use", unit: "step",
		advice: "Give the instances of each specification ids of their own, for example by a prefix, and then mark this fixed.",
		more:   "The second instance could not begin. Spex does not check the steps that may be of either.",
	},
	Refused + " " + malformedSteps: {
		marks: eventMarks, title: "steps from {reporter} were refused: {error}", unit: "step",
		advice: "Correct the error that Spex returned for each step, send the step again, and then mark this fixed.",
		more:   "Spex may not recognise the corrected steps, so this entry can stay until you mark it.",
	},
	Dropped: {
		task: taskSend, group: groupReporter, marks: eventMarks, unit: "step",
		title: "clients dropped steps", clause: "{amount} dropped by clients",
		advice: "Find the dropped steps in the logs of your services, and send them again.", more: sendAsItWas,
	},
	CauseLost: {
		task: taskSend, group: groupReporter, marks: eventMarks, unit: "cause",
		title: "steps that were named as causes never arrived", clause: "{amount} missing",
		advice: "Send each step under the request id that 'after' named, or correct 'after'.",
	},
	BeginningLost: {
		task: taskSend, group: groupReporter, marks: eventMarks, unit: "step",
		title: "the first steps of instances are missing", clause: "{amount} without a beginning",
		advice: "Begin each new instance, and let your client adopt those that were under way before Spex.",
		more:   "To have these steps checked, send them again after their beginnings or adoptions, with the original times.",
	},
	LostCommit: {
		task: taskSend, group: groupSource, marks: repairMarks, unit: "instance",
		title: "the database of {source} lost commits", clause: "{amount} with a lost commit",
		advice: "Repair the instances that 'spex outbox lost' lists, and then mark this fixed.",
		more:   "You cannot mark it known, because that would hide the next loss.",
	},
	Restored: {
		task: taskSend, group: groupCluster, marks: eventMarks, unit: "instance",
		title: "a restore may have lost steps", clause: "{amount} under way at a restore",
		advice: "Send the steps since the backup again, from your own records and with their original times.", more: thenMark,
	},
	ShardLost: {
		task: taskSend, group: groupCluster, marks: eventMarks, unit: "time",
		title: "steps were lost with a shard", clause: "steps lost with a shard",
		advice: "Send the steps that the histories lack, from your own records and with their original times.",
		more:   thenMark + " The next loss is listed anew, whatever you mark now.",
	},
	missingstep.Skipped:  {task: taskSend},
	missingstep.TooEarly: {task: taskReport},
	missingstep.Cause:    {task: taskSend},
	missingstep.IDClash:  {task: taskSend},
	missingstep.Lost:     {task: taskSend},
	missingstep.Restore:  {task: taskSend},

	OrderUnknown: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "instance",
		title: "the order of steps is unknown", clause: "{amount} with steps in an unknown order",
		advice: "Send the version of the database row with each step, or name its cause with 'after'.",
	},
	TooLate: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "step",
		title: "steps arrived too late to be checked", clause: "{amount} came too late",
		advice: "Send steps sooner, and give each an event time.",
		more: "Spex cannot put a late step in its place with a learned model, nor before an adoption: " +
			"give 'spex instance adopt' an earlier --event-time. If a step only raced with the one that adopted its instance, " +
			"compare the instance with your own records, and mark the entry fixed.",
	},
	OutOfOrder: {
		task: taskReport, group: groupSource, marks: eventMarks, unit: "step",
		title: "ingest dropped steps that were out of order", clause: "{amount} dropped as out of order",
		advice: "Put the records in order, and run 'spex ingest --read-again'.",
		more:   "A long-lived instance needs all its records in one topic, with its id as their key, or in one file.",
	},
	ImpossibleTime: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "step",
		title: "steps have impossible times", clause: "{amount} with an impossible time",
		advice: "Check the clocks and time zones of the programs that report the steps.", more: thenMark,
	},
	RuleUnchecked: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "time",
		title: "rule {rule} could not be checked", clause: "{rules} not fully checked",
		advice: "Send what the rule needs with every step, or change the rule.", more: thenMark,
	},
	RuleUnchecked + " " + prunedTotals: {
		marks: eventMarks, title: "rule {rule} could not be checked", unit: "time",
		advice: "Raise prune_timeout above the longest pause between two steps, and migrate the running instances.", more: thenMark,
	},
	NeverBegun: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "step",
		title: "steps of unknown instances were skipped", clause: "{amount} of unknown instances skipped",
		advice: "Report the beginning of each instance first, or send the state with each step.",
		more:   "A child row needs the row of its parent.",
	},
	MaybeRepeated: {
		task: taskReport, group: groupSource, marks: eventMarks, unit: "step",
		title: "ingest dropped steps that may be duplicates", clause: "{amount} dropped as perhaps repeated",
		advice: "Set REPLICA IDENTITY FULL on their table.", more: thenMark,
	},
	DeletedEarly: {
		task: taskReport, group: groupSource, marks: eventMarks, unit: "instance",
		title: "instances were removed with an open deadline or timeout", clause: "{amount} removed before a deadline",
		advice: "Find out why, and if that is normal, list all states in which rows are deleted under 'forget_in' in the mapping.",
		more:   "If they were pruned, raise prune_timeout above transition_timeout, or list the prunable_states. " + thenMark,
	},
	SameState: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "step",
		title: "a repeated state may hide a step that rules need", clause: "{amount} with a repeated state",
		advice: "Report the action of such a step: in a mapping, add a step with 'action'.",
		more:   "If these records are no steps, leave them out with 'when', or map 'event_id' for duplicates. " + thenMark,
	},
	Merged: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "step",
		title: "a service and a log have reported one action", clause: "{amount} reported by both a service and a log",
		advice: "Report each action in one way, or name the same service and replica in the client and in the mapping of its log.", more: thenMark,
	},
	DataDiffers: {
		task: taskReport, group: groupReporter, marks: eventMarks, unit: "step",
		title: "steps were reported twice with different data", clause: "{amount} reported twice with different data",
		advice: "Make the service and the source send the same values.", more: thenMark,
	},
	RivalColumn: {
		task: taskReport, group: groupSource, unit: "case",
		title: "another column would change the result", clause: "{columns} would change the result",
		advice: "Name the right column with an option.",
	},
	Input:                   {task: taskReport}, // InputSpot gives each its own words
	possible.CloseSteps:     {task: taskReport},
	possible.SameVersion:    {task: taskReport},
	possible.TwoReporters:   {task: taskReport},
	possible.Clocks:         {task: taskReport},
	possible.SourceClock:    {task: taskReport},
	possible.NoLogPlace:     {task: taskReport},
	possible.NoTime:         {task: taskReport},
	possible.SearchLimit:    {task: taskReport},
	possible.EqualTimes:     {task: taskReport},
	missingstep.ExportStart: {task: taskReport},
	missingstep.NoKey:       {task: taskReport},
	missingstep.NoAction:    {task: taskReport},
	missingstep.Missed:      {task: taskReport},

	RuleNeverRan: {
		task: taskSpecification, group: groupSpecification, marks: conditionMarks,
		title: "rule {rule} has not run yet", clause: "{rules} never ran",
		advice: "Check the rule's 'action' and 'when', or wait for a step that they match.",
	},
	RuleCannotFail: {
		task: taskSpecification, group: groupSpecification, marks: conditionMarks,
		title: "rule {rule} cannot fail", clause: "{rules} cannot fail",
		advice: "Negate the sum in the rule, since all amounts so far lead away from its limit.",
	},
	OlderVersion: {
		task: taskSpecification, group: groupSpecification, marks: conditionMarks, unit: "instance",
		title: "instances follow an older version", clause: "{amount} without the newest rules",
		advice: "Run 'spex spec apply' with the newest file, or 'spex spec migrate NAME' if the model is learned.",
	},
	OlderVersion + " " + cannotMove: {
		marks: conditionMarks, unit: "instance",
		title: "instances cannot move to the newest version", clause: "{amount} without the newest rules",
		advice: "Delete these instances once they take no more steps, or mark this known.",
		more:   "The newest version lacks their state, or could accuse them of what their old code was allowed to do.",
	},
	Learning: {
		task: taskSpecification, group: groupSpecification, marks: conditionMarks,
		title: "the model is still learning", clause: "{specifications} still learning",
		advice: "Run 'spex model seal' once the model has seen enough correct steps.",
		more:   "Until then, Spex learns most new steps instead of checking them.",
	},
	Rollout: {
		task: taskSpecification, group: groupSpecification, marks: conditionMarks,
		title: "a rollout is open", clause: "{specifications} in a rollout for more than a day",
		advice: "Run 'spex spec rollout finish' once the old code has stopped, or 'spex spec rollout abort' once the new code has.",
	},
	Suspended: {
		task: taskSpecification, group: groupSpecification, title: "some checks were paused during the last rollout",
		advice: "Nothing needs doing, unless instances of an older version are listed too.",
		more:   "Spex lists this until you apply the next version.",
	},

	Adoption: {
		task: taskAccept, group: groupReporter, marks: eventMarks, unit: "instance",
		title: "instances were adopted without their earlier steps", clause: "{amount} adopted",
		advice: "Mark this fixed to accept that Spex checks these instances only from their adoption on.",
		more: "The mark also covers the possible deviations that their earlier steps could explain. " +
			"If these instances are new, report their beginnings instead: in a mapping, set 'begins'.",
	},
	Adoption + " " + prunedTotals: {
		marks: eventMarks, title: "instances were adopted without their earlier steps", unit: "instance",
		advice: "Raise prune_timeout if these instances were pruned too early, and then mark this fixed.",
		more:   "prune_timeout must exceed the longest pause between two steps. Migrate the running instances after you change it.",
	},
	Unseen: {
		task: taskAccept, group: groupReporter, marks: eventMarks, unit: "instance",
		title: "rules have not seen all steps of some instances", clause: "{amount} with unseen steps",
		advice: "Mark this known to accept that rules check these instances only by the steps that Spex has seen.",
		more: "A fault that the other steps could explain is listed as a possible deviation. " +
			"If you mark this fixed, it is back with the next such instance.",
	},
	MaybeErased: {
		task: taskAccept, group: groupSource, marks: eventMarks, unit: "step",
		title: "ingest dropped steps that may be of erased instances", clause: "{amount} dropped as perhaps erased",
		advice: "Mark this fixed if you have erased instances of this source.",
		more:   "Spex keeps no identifier of an erased instance, so it cannot check these steps.",
	},
	missingstep.Mock:      {task: taskAccept},
	missingstep.Gap:       {task: taskAccept},
	missingstep.Migration: {task: taskAccept},
	missingstep.Rows:      {task: taskAccept},
}

// malformedReasons has the reasons for which a node may refuse a step before any shard sees it.
var malformedReasons = []string{"invalid_argument", "limit_exceeded", "reserved_name", "feature_level", "permission_denied"}

// Name returns the name under which docs/verdicts.md explains a blind spot: the reason of a possible deviation, and otherwise its kind.
func Name(b *spexv1.BlindSpot) string { return cmp.Or(b.GetPossible().GetReason(), b.GetKind()) }

// TaskOf returns the name of the task for a result of Name, or "" if this release does not know that name.
func TaskOf(name string) string { return guides[name].task }

// guideOf returns the guide for a blind spot. It is the zero value for a kind that this release does not know.
func guideOf(b *spexv1.BlindSpot) guide {
	switch p := b.GetPossible(); {
	case p != nil:
		return guide{
			task: cmp.Or(TaskOf(p.GetReason()), TaskOf(b.Kind)), group: groupPossible, marks: eventMarks, unit: "instance",
			advice: p.GetRemedy(),
			more: "Your own records may show whether these instances are correct. Mark this fixed if it should not happen again, " +
				"or known if it is harmless.",
		}
	case b.Kind == Refused && slices.Contains(malformedReasons, b.Reason):
		return specialGuide(b.Kind, malformedSteps)
	case lostRecords(b) && settle.IsOutbox(b.Source):
		return specialGuide(b.Kind, outboxRows)
	}
	return specialGuide(b.Kind, b.Reason)
}

// specialGuide returns the guide for a special case of a kind, or the kind's own guide if the case has none.
func specialGuide(kind, special string) guide {
	g, exists := guides[kind+" "+special]
	if !exists {
		return guides[kind]
	}
	g.task, g.group = guides[kind].task, guides[kind].group
	return g
}

// describe sets all fields of a blind spot that a guide determines.
func (g guide) describe(b *spexv1.BlindSpot) {
	title := strings.NewReplacer(
		"{rule}", strconv.Quote(b.Rule), "{source}", strconv.Quote(cmp.Or(b.Source, b.Reporter)), "{reporter}", b.Reporter,
		"{error}", strings.ReplaceAll(b.Reason, "_", " "),
	).Replace(g.title)
	if b.Possible != nil {
		title = "possible deviation: " + b.Possible.GetTitle()
	}
	b.Title, b.Task, b.Advice = cmp.Or(title, b.Text), g.task, cmp.Or(g.advice, b.Remedy)
	b.Group, b.Marks, b.Remedy = g.group, g.marks, strings.TrimSpace(g.advice+" "+g.more)
}

// Describe sets the fields of a blind spot that its kind and its reason determine, such as the Title and the Task.
func Describe(b *spexv1.BlindSpot) {
	ownAdvice := b.Advice // a source knows best what it needs
	guideOf(b).describe(b)
	b.Advice = cmp.Or(ownAdvice, b.Advice)
}

// Evidence returns the sentence without which the advice for a blind spot cannot be followed, or "": the values of a possible deviation,
// what an unchecked rule lacked, the formula that a rule probably means, the checks that a rollout pauses, or a source's own words.
func Evidence(b *spexv1.BlindSpot) string {
	switch b.GetKind() {
	case RuleUnchecked:
		return b.GetExample().GetExplanation()
	case RuleCannotFail, RivalColumn, Rollout, Suspended:
		return b.GetText()
	case SourceLost:
		if b.GetReason() != "" { // describeOutcome has put them after the sentence with the count
			_, ownWords, _ := strings.Cut(b.GetText(), ". ")
			return ownWords
		}
	}
	if b.GetPossible() != nil {
		return b.GetExample().GetExplanation()
	}
	return ""
}

// WhatToDo returns the heading of a blind spot's task and its advice, for a text that is not ordered by these headings.
func WhatToDo(b *spexv1.BlindSpot) string { return underHeading(b.GetTask(), b.GetAdvice()) }

func underHeading(task, advice string) string {
	if Heading(task) == "" {
		return advice
	}
	return Heading(task) + ". " + advice
}

// Amount returns the count of a blind spot with its unit, such as "3 steps", or "" if it has none.
func Amount(b *spexv1.BlindSpot) string {
	unit := guideOf(b).unit
	if unit == "" || b.GetCount() == 0 {
		return ""
	}
	return wording.Count(b.GetCount(), unit)
}
