package fsm

import "github.com/spexio/spex/internal/feature"

// This file has what judgeStep does otherwise for the entries of released feature levels. Their results must never change.

// omitsResync reports whether only the history tells of a resync.
func (j *stepJudge) omitsResync() bool { return j.judge.entry.level < feature.Resynced }

// omitsGapTimes reports whether nothing is known of the times within a gap.
func (j *stepJudge) omitsGapTimes() bool { return j.judge.entry.level < feature.Proof }

// omitsEventTimes reports whether only the timers report a transition timeout, which counts from when a step was stored.
func (j *stepJudge) omitsEventTimes() bool { return j.judge.entry.level < feature.EventTime }

// endWaitAsReleased is endWait for a level that omitsGapTimes.
func (j *stepJudge) endWaitAsReleased(req *request) endedWait {
	if j.omitsEventTimes() {
		j.judge.withdrawTimeout(j.p, j.rec, req, nil)
		return endedWait{}
	}
	return j.endWaitAfter(nil, req)
}
