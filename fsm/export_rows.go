package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// isExportRow reports whether the request says what its export leaves open about it (see judge/export_rows.go).
func (p *stepPipeline) isExportRow() bool {
	if p.cmd.GetExportRow() == nil || p.entry.Level < feature.ExportRows {
		return false
	}
	o := p.cmd.GetObservation()
	return o.GetMode() == statev1.Observation_MODE_UNSPECIFIED && o.GetPosition() == nil
}

// takeExportRow is take for such a request. Its step always goes to the end of the history, from where only a search may move it.
func (p *stepPipeline) takeExportRow(req *judge.StepRequest) machine.Result {
	p.recordMissingBeforeRow(req)
	quietUntil := req.QuietUntil
	isTied := p.cmd.GetExportRow().GetTieSize() > 0
	if isTied { // the order is settled before deadlines pass
		req.OrderEvidence, req.QuietUntil = judge.EvidenceOfRow(p.cmd, p.in.Seq+1), 0
	}
	p.judge.KeepResolution(&req.OrderEvidence, p.in, p.cmd.GetDoubtMillis())
	judged := p.judgeAt(insertionPoint{kind: atEnd, evidence: req.OrderEvidence}, *req)
	if !isTied || judged.refused != nil {
		return p.acknowledge(&judged, nil, req)
	}
	var withdrawn []uint64
	if !p.judge.LooksUp(p.version) {
		p.doubtLearnedTies()
	} else if judged.seq == 0 {
		judged, withdrawn = p.keepRepeatedRow(req)
	} else if judged.orderWasUnproved || p.in.HasFindings() {
		withdrawn = p.shard.reorderTies(p.rec, judge.OrderSearchTrigger{}, 0)
	}
	if quietUntil != 0 && p.in.Rules.GetEventClock() {
		p.in.Rules.LogEnded = true
		p.shard.expireRulesAt(p.rec, quietUntil)
	}
	return p.acknowledge(&judged, withdrawn, req)
}

// doubtLearnedTies takes the place of a search for a learned model, which judges no step again.
func (p *stepPipeline) doubtLearnedTies() {
	seqs := judge.FaultExcuser{Judge: p.judge, Version: p.version, In: p.in}.RowsThatTiesExplain()
	if len(seqs) > 0 {
		p.shard.missingSteps().addDoubt(p.rec, doubtEntry(p.in, missingstep.EqualTimes, seqs))
	}
}

// recordMissingBeforeRow gives the instance an entry for the steps that the export lacks before a row, unless it has that entry.
func (p *stepPipeline) recordMissingBeforeRow(req *judge.StepRequest) {
	row, at := p.cmd.GetExportRow(), min(cmp.Or(req.EventTime, p.entry.Now), p.entry.Now)
	entries := p.in.MissingBeforeRow(row, at)
	loops := p.version.MissingForRepeats(p.in, row.GetRepeated(), at)
	if loops != nil {
		entries = entries.With(loops)
	}
	for _, m := range entries {
		if !slices.ContainsFunc(p.in.Missing, func(old *statev1.MissingStep) bool { return old.Reason == m.Reason && old.Seq == m.Seq }) {
			p.in.Missing = p.in.Missing.With(m)
			p.shard.missingSteps().mergeIfTooMany(p.version, p.in)
			p.shard.storeRecord(p.rec)
		}
	}
}

// keepRepeatedRow adds a row to the history that only repeats the state of its instance. It may be a step in another order, and its
// sender counts on its sequence number.
func (p *stepPipeline) keepRepeatedRow(req *judge.StepRequest) (judged stepInsertionResult, withdrawn []uint64) {
	revision := p.judge.ReviseRepeatedRow(p.rec, p.version, p.cmd, req)
	if revision == nil {
		return noStep(judge.EffectUnchanged), nil
	}
	withdrawn = p.judge.CommitRevision(p.rec, revision)
	return stepInsertionResult{seq: p.in.Seq}, withdrawn
}

// reorderTies is reorderIfFaulty for an instance whose last step is a row of an export. No later search is due, so that the
// verdicts are final when the export is stored.
func (s *Shard) reorderTies(rec *judge.InstanceRecord, why judge.OrderSearchTrigger, quietUntil int64) (withdrawn []uint64) {
	revision := s.judge.SearchTies(rec, s.judge.Spec(rec.Live.Spec), why, quietUntil)
	if revision == nil || revision.Refused != nil || revision.ChangesNothing() {
		return nil
	}
	hasEnded := rec.Live.Rules.GetLogEnded()
	withdrawn = s.judge.CommitRevision(rec, revision)
	rec.Live.Credit.DueInPause = false
	if hasEnded {
		rec.Live.Rules.LogEnded = true
	}
	return withdrawn
}

// maxTieRounds bounds the searches at the end of an export. An order that meets one deadline may miss another, which begins a new search.
const maxTieRounds = 3

// reorderOverdueTies looks for an order of an export's ties that meets the deadlines which have passed by the time quietUntil.
func (s *Shard) reorderOverdueTies(rec *judge.InstanceRecord, quietUntil int64) {
	for round := 0; round < maxTieRounds && judge.AnyOverdue(rec.Live.Rules); round++ {
		withdrawn := s.reorderTies(rec, judge.OrderSearchTrigger{ByTimer: true}, quietUntil)
		s.judge.ExpireRules(rec, quietUntil)
		if len(withdrawn) == 0 {
			return
		}
	}
}
