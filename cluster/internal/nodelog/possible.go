package nodelog

import (
	"strings"

	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// possibleKey tells apart the possible deviations of one transition or rule.
type possibleKey struct{ kind, reason string }

// takePossibleLocked logs the first instance that gets a possible deviation, and counts the others.
func (l *Deviations) takePossibleLocked(r *statev1.ReportRecord) {
	p, ref := r.GetPossible(), machine.StepRefOf(r.GetStep())
	key := loggedStep{
		specName:   specName{r.GetSpec().GetNamespace(), r.GetSpec().GetName()},
		transition: transitionOf(p.GetTransition()),
		rule:       p.GetRule(),
		possible:   possibleKey{kind: kindName(p.GetKind()), reason: p.GetReason()},
	}
	getsLine := l.countLocked(key, ref)
	if !getsLine {
		return
	}
	l.log.Warn("an instance has a possible deviation: `spex deviations` says what would decide it", append(key.possibleAttrs(), "instance", ref.ID, "seq", ref.Seq)...)
}

// possibleAttrs names the possible deviation of a key.
func (key loggedStep) possibleAttrs() []any {
	attrs := []any{"namespace", key.namespace, "spec", key.spec, "kind", key.possible.kind}
	switch {
	case key.rule != "":
		attrs = append(attrs, "rule", key.rule)
	case key.transition.Action != "":
		attrs = append(attrs, "step", key.transition.String())
	case key.transition.From != "":
		attrs = append(attrs, "state", key.transition.From)
	}
	return append(attrs, "reason", key.possible.reason)
}

func kindName(kind typesv1.ReportKind) string {
	return strings.ToLower(strings.TrimPrefix(kind.String(), "REPORT_KIND_"))
}
