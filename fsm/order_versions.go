package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replay puts the present version into all that it finds. But what it only finds again stays counted under an earlier version, and a
// later revision must withdraw it there.

// keepVersions lets the rulings and findings of the steps before a migration name the versions that have counted them.
func (rd *revisionDiff) keepVersions() {
	if rd.was.migrated == 0 {
		return
	}
	for seq := firstSeqAfter(rd.base); seq <= rd.was.migrated; seq++ {
		rd.keepRulingVersion(seq)
	}
	for _, n := range slices.Concat(rd.best.findings, rd.old.findings) {
		rd.keepFindingVersion(n.faultKey)
	}
}

func (rd *revisionDiff) keepRulingVersion(seq uint64) {
	if !rd.now.history.has(seq) || !rd.unchanged(seq) {
		return
	}
	old, st := rd.was.history.at(seq).judgement, *rd.now.history.at(seq)
	if old == nil || st.judgement == nil || old.SpecVersion == st.judgement.SpecVersion {
		return
	}
	judgement := proto.CloneOf(st.judgement)
	judgement.SpecVersion, judgement.ModelVersion, judgement.PendingVersion = old.SpecVersion, old.ModelVersion, old.PendingVersion
	st.judgement = judgement
	rd.now.history.set(seq, st)
}

func (rd *revisionDiff) keepFindingVersion(what faultKey) {
	f := rd.now.storedFinding(what)
	if f == nil || f.Withdrawn || f.Seq > rd.was.migrated {
		return
	}
	f = proto.CloneOf(f)
	f.SpecVersion = rd.version.key.Version
	countedNow := rd.best.net(what, false) > rd.old.net(what, false) || rd.best.net(what, true) > rd.old.net(what, true)
	if old := rd.was.storedFinding(what); old != nil && !countedNow {
		f.SpecVersion = old.SpecVersion
	}
	rd.now.keepFinding(f)
}

// withdrawEarlierViolations removes the violations of the run that earlier versions have found at steps whose rulings have changed.
func (rd *revisionDiff) withdrawEarlierViolations(rec *instanceRecord) {
	changed := func(v *statev1.RunViolationRecord) bool {
		return rd.now.history.has(v.GetSeq()) && rd.now.history.comesAfter(rd.base, v.GetSeq()) && !rd.unchanged(v.GetSeq())
	}
	earlier := slices.Clone(rec.earlier)
	for i, old := range earlier {
		if slices.ContainsFunc(old.RunViolations, changed) {
			earlier[i] = proto.CloneOf(old)
			earlier[i].RunViolations = slices.DeleteFunc(earlier[i].RunViolations, changed)
		}
	}
	rec.setEarlier(earlier)
}

// overrulesEarlierVersion reports whether the best order forbids a step before a migration that the version of its time allows.
func (o *orderSearch) overrulesEarlierVersion() bool {
	h := &o.best.rec.live.history
	for seq := max(firstSeqAfter(o.base), h.first); seq <= o.rec.live.migrated; seq++ {
		st := h.at(seq)
		if !o.version.forbids(st) || !h.comesAfter(o.base, seq) {
			continue
		}
		earlier, _ := o.judge.versionSpansOf(o.rec).at(seq, o.version, nil)
		if !earlier.retired && earlier.allowsByName(*st.t) && !o.version.allowsByName(*st.t) {
			return true
		}
	}
	return false
}

// allowsByName reports whether a look-up finds a transition in the specification or in its model.
func (sv *specVersionState) allowsByName(t model.Transition) bool {
	_, forbidden := sv.table().Find(t)
	return forbidden == "" || sv.findTransition(t) != nil
}

// storedFinding returns the finding that the history has for a fault, or nil.
func (in *instance) storedFinding(what faultKey) *typesv1.Finding {
	if !in.history.has(what.seq) {
		return nil
	}
	for _, f := range in.history.at(what.seq).findings.List() {
		if faultOf(f) == what {
			return f
		}
	}
	return nil
}
