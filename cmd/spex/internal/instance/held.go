package instance

import (
	"io"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/steptext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func heldStepToJSON(h *spexv1.HeldStep) heldStepJSON {
	return heldStepJSON{
		RequestID: h.GetRequestId(),
		Action:    h.GetAction(),
		State:     h.GetToState(),
		WaitsFor:  append([]string{}, h.GetWaitsFor()...),
		Time:      view.TimeJSON(h.GetTime()),
		EventTime: view.TimeJSON(h.GetEventTime()),
		Until:     view.TimeJSON(h.GetUntil()),
		Data:      view.DataJSON(h.GetData()),
	}
}

func heldStepsToJSON(steps []*spexv1.HeldStep) []heldStepJSON {
	list := make([]heldStepJSON, len(steps))
	for i, h := range steps {
		list[i] = heldStepToJSON(h)
	}
	return list
}

// drawHeldStep writes the answer to a step that waits for other steps.
func drawHeldStep(w io.Writer, p cli.Painter, r stepResultJSON) {
	cli.Printf(w, "%s  %s\n", p.Paint(cli.Header, r.ID), p.Paint(cli.Warn, r.Conformance+": held"))
	var l cli.Pairs
	l.Add("  step", view.ShowUnapplied(r.Held.Action, r.Held.State))
	l.Add("  waits for", steptext.List(r.Held.WaitsFor))
	l.Add("  until", time.Time(r.Held.Until))
	l.Add("  why", r.Explanation)
	if r.Duplicate {
		l.Add("  note", "already recorded")
	}
	l.Write(w, p)
}

// drawHeldSteps lists the steps that wait for other steps, if there are any.
func drawHeldSteps(w io.Writer, p cli.Painter, steps []heldStepJSON) {
	if len(steps) == 0 {
		return
	}
	cli.Printf(w, "\nThese steps wait for others that they follow from:\n")
	t := cli.NewTable("REQUEST", "SINCE", "STEP", "WAITS FOR", "UNTIL")
	for _, h := range steps {
		t.Row(h.RequestID, time.Time(h.Time), view.ShowUnapplied(h.Action, h.State), steptext.List(h.WaitsFor), time.Time(h.Until))
		view.AddNotes(t, view.ShowData(h.Data))
	}
	t.Write(w, p)
}

// lostStepJSON is a held step that could not be applied.
type lostStepJSON struct {
	RequestID   string        `json:"request_id"` // the request id of the step
	Action      string        `json:"action"`
	State       string        `json:"state"` // the state that it named, or empty
	Time        view.JSONTime `json:"time"`  // when it arrived
	EventTime   view.JSONTime `json:"event_time"`
	LostTime    view.JSONTime `json:"lost_time"` // when it was lost
	Reason      string        `json:"reason"`    // a [reason of a loss](#values-that-many-commands-use)
	Explanation string        `json:"explanation"`
}

func lostStepToJSON(l *spexv1.LostStep) lostStepJSON {
	return lostStepJSON{
		RequestID: l.GetRequestId(), Action: l.GetAction(), State: l.GetToState(),
		Time: view.TimeJSON(l.GetTime()), EventTime: view.TimeJSON(l.GetEventTime()), LostTime: view.TimeJSON(l.GetLostTime()),
		Reason: view.EnumName(l.GetReason().String(), "LOSS_REASON_"), Explanation: l.GetExplanation(),
	}
}

// drawLostSteps lists the held steps that could not be applied, if there are any.
func drawLostSteps(w io.Writer, p cli.Painter, steps []lostStepJSON) {
	if len(steps) == 0 {
		return
	}
	cli.Printf(w, "\nThese steps are lost, and are not in the history:\n")
	t := cli.NewTable("REQUEST", "TIME", "STEP")
	for _, l := range steps {
		t.Row(l.RequestID, view.Happened(l.EventTime, l.Time), view.ShowUnapplied(l.Action, l.State))
		t.Note(l.Explanation)
	}
	t.Write(w, p)
}
