package nodelog

import (
	"context"
	"log/slog"
	"strings"

	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var findingLines = map[typesv1.ReportKind]struct {
	level        slog.Level
	result, text string
}{
	typesv1.ReportKind_REPORT_KIND_RULE_BROKEN:    {slog.LevelWarn, "broken", "a step broke a rule: `spex instance get` shows the values"},
	typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE:   {slog.LevelWarn, "overdue", "a step that a rule expects did not come in time"},
	typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED: {slog.LevelInfo, "unchecked", "a rule could not be checked"},
	typesv1.ReportKind_REPORT_KIND_WITHDRAWN:      {slog.LevelInfo, "withdrawn", "a late step has shown that an earlier result of a rule was wrong"},
}

// takeFindingLocked logs the first finding of a kind for a rule, and counts the others. The line has no explanation: that
// quotes the data of steps, and no erasure reaches the log.
func (l *Deviations) takeFindingLocked(r *statev1.ReportRecord) {
	f, line, ref := r.GetFinding(), findingLines[r.GetKind()], machine.StepRefOf(r.GetStep())
	if f.GetRule() == "" {
		return // timeouts are not logged
	}
	key := loggedStep{specName: specName{r.GetSpec().GetNamespace(), r.GetSpec().GetName()}, rule: f.GetRule(), result: line.result}
	getsLine := l.countLocked(key, ref)
	if !getsLine {
		return
	}
	attrs := []any{"namespace", key.namespace, "spec", key.spec, "instance", ref.ID, "seq", ref.Seq, "action", f.GetAction(), "rule", key.rule, "result", key.result}
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED {
		attrs = append(attrs, "reason", strings.ToLower(strings.TrimPrefix(f.GetReason().String(), "UNCHECKED_REASON_")), "field", f.GetField())
	}
	l.log.Log(context.Background(), line.level, line.text, attrs...)
}
