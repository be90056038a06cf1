package fsm

import "github.com/spexio/spex/internal/feature"

// This file has what judgeStep does otherwise for the entries of released feature levels. Their results must never change.

// omitsResync reports whether only the history tells of a resync.
func (c *stepCheck) omitsResync() bool { return c.judge.entry.level < feature.Resynced }

// omitsGapTimes reports whether nothing is known of the times within a gap.
func (c *stepCheck) omitsGapTimes() bool { return c.judge.entry.level < feature.Proof }

// omitsEventTimes reports whether only the timers report a transition timeout, which counts from when a step was stored.
func (c *stepCheck) omitsEventTimes() bool { return c.judge.entry.level < feature.EventTime }

// legacyEndWait is endWait for a level that omitsGapTimes.
func (c *stepCheck) legacyEndWait(req *stepRequest) timeoutOutcome {
	if c.omitsEventTimes() {
		c.judge.withdrawTimeout(c.version, c.rec, req, nil)
		return timeoutOutcome{}
	}
	return c.endWaitAfter(nil, req)
}
