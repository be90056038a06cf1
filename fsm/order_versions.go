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
func (a *adopter) keepVersions() {
	if a.was.migrated == 0 {
		return
	}
	for seq := firstAfter(a.base); seq <= a.was.migrated; seq++ {
		a.keepRulingVersion(seq)
	}
	for _, n := range slices.Concat(a.best.findings, a.old.findings) {
		a.keepFindingVersion(n.fault)
	}
}

func (a *adopter) keepRulingVersion(seq uint64) {
	if !a.now.history.has(seq) || !a.unchanged(seq) {
		return
	}
	old, st := a.was.history.at(seq).judgement, *a.now.history.at(seq)
	if old == nil || st.judgement == nil || old.SpecVersion == st.judgement.SpecVersion {
		return
	}
	j := proto.CloneOf(st.judgement)
	j.SpecVersion, j.ModelVersion, j.PendingVersion = old.SpecVersion, old.ModelVersion, old.PendingVersion
	st.judgement = j
	a.now.history.set(seq, st)
}

func (a *adopter) keepFindingVersion(what fault) {
	f := a.now.storedFinding(what)
	if f == nil || f.Withdrawn || f.Seq > a.was.migrated {
		return
	}
	f = proto.CloneOf(f)
	f.SpecVersion = a.p.key.Version
	countedNow := a.best.net(what, false) > a.old.net(what, false) || a.best.net(what, true) > a.old.net(what, true)
	if old := a.was.storedFinding(what); old != nil && !countedNow {
		f.SpecVersion = old.SpecVersion
	}
	a.now.keep(f)
}

// withdrawEarlierViolations removes the violations of the run that earlier versions have found at steps whose rulings have changed.
func (a *adopter) withdrawEarlierViolations(rec *record) {
	changed := func(v *statev1.RunViolationRecord) bool {
		return a.now.history.has(v.GetSeq()) && a.now.history.comesAfter(a.base, v.GetSeq()) && !a.unchanged(v.GetSeq())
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
	for seq := max(firstAfter(o.base), h.first); seq <= o.rec.live.migrated; seq++ {
		st := h.at(seq)
		if !o.p.forbids(st) || !h.comesAfter(o.base, seq) {
			continue
		}
		earlier, _ := o.judge.erasOf(o.rec).at(seq, o.p, nil)
		if !earlier.retired && earlier.allowsByName(*st.t) && !o.p.allowsByName(*st.t) {
			return true
		}
	}
	return false
}

// allowsByName reports whether a look-up finds a transition in the specification or in its model.
func (p *specState) allowsByName(t model.Transition) bool {
	_, forbidden := p.table().Find(t)
	return forbidden == "" || p.find(t) != nil
}

// storedFinding returns the finding that the history has for a fault, or nil.
func (in *instance) storedFinding(what fault) *typesv1.Finding {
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
