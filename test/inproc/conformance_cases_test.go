package inproc

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type workshopCase struct {
	name string
	run  func(w workshop)
}

// examEdges has two outcomes with the same future.
const examEdges = "sitting -pass-> passed; sitting -fail-> failed; passed -inform-> informed; failed -inform-> informed"

// ownNames is a repair by a program that has its own names for states.
const ownNames = "inspect priced; agree ordered; mend fixed; collect home"

var lookupCases = []workshopCase{
	{"a wrong final state is forbidden", func(w workshop) {
		w.specify(repairEdges)
		w.says(w.run("a", "inspect; decline collected: forbidden").GetExplanation(), `"decline" leads from "quoted" to "declined", not to "collected"`)
		w.says(w.run("b", "inspect; decline declinde: forbidden").GetExplanation(), `id you mean "declined"`)
		w.lists("decline collected: forbidden 1+0", "decline declinde: forbidden 1+0")
	}},
	{"a wrong state with the same future is forbidden, and the next step is ok", func(w workshop) {
		w.specify(examEdges)
		w.run("a", "fail passed: forbidden; inform informed")
		w.want("the instance", w.get("a").GetConformance(), "forbidden")
	}},
	{"only the step that skips a state is rejected", func(w workshop) {
		w.specify(repairEdges)
		w.run("a", "inspect agreed: forbidden; mend mended; collect")
		w.lists("inspect agreed: forbidden 1+0")
	}},
	{"steps out of an unknown state count under the step that led there", func(w workshop) {
		w.specify(repairEdges)
		last := w.run("a", "inspect; shelve shelved: forbidden; scrap: forbidden; scrap: forbidden; pawn pawned: forbidden")
		w.says(last.GetExplanation(), "quoted --[shelve]-> shelved")
		w.report("a", "mend mended: forbidden; collect")
		w.run("b", "inspect; decline declinde: forbidden; mend mended: forbidden")
		w.lists("shelve shelved: forbidden 1+4", "decline declinde: forbidden 1+1")
	}},
	{"a forbidden action that never changes the state does not move the instance", func(w workshop) {
		w.specify(repairEdges)
		w.want("state", w.run("a", "inspect; agree; mend; note: forbidden").GetState(), "mended")
		w.report("a", "collect")
	}},
	{"a step without a state follows an unreported internal step", func(w workshop) {
		w.specify("bare -glue-> wet; wet -tau-> dry; dry -sand-> smooth; smooth -sand-> thin")
		w.want("state", w.run("a", "glue; sand").GetState(), "smooth")
	}},
	{"first and last go by event time", func(w workshop) {
		w.specify(repairEdges)
		for _, year := range []int{1994, 1998, 1995, 1991, 1997, 1993} {
			w.advance(time.Second)
			w.run(fmt.Sprint(year), "scrap: forbidden", client.WithEventTime(time.Date(year, 5, 1, 0, 0, 0, 0, time.UTC)))
		}
		d := w.deviations()[0]
		w.want("years", fmt.Sprint(d.GetFirstEventTime().AsTime().Year(), d.GetLastEventTime().AsTime().Year()), "1991 1998")
		w.want("instances", d.GetFirstInstance()+d.GetLastInstance(), w.prefix+"1991"+w.prefix+"1998")
		w.want("last stored", d.GetLastStoredTime().AsTime(), w.steps("1993")[1].GetTime().AsTime())
	}},
}

var acceptanceCases = []workshopCase{
	{"an acceptance allows nothing behind its target", func(w workshop) {
		w.specify(repairEdges)
		w.tolerate("quoted -shelve-> shelved", 0)
		w.run("a", "inspect; shelve shelved; mend mended: forbidden")
		w.run("b", "inspect; shelve shelved; pawn pawned: forbidden")
		w.lists("mend mended: forbidden 1+0", "pawn pawned: forbidden 1+0")
	}},
	{"a forbidden step is listed although its origin was accepted meanwhile", func(w workshop) {
		w.specify(repairEdges)
		w.run("a", "inspect; shelve shelved: forbidden")
		w.tolerate("quoted -shelve-> shelved", 0)
		w.report("a", "pawn pawned: forbidden")
		w.lists("pawn pawned: forbidden 1+0")
	}},
	{"an acceptance allows no other target", func(w workshop) {
		w.specify(repairEdges)
		w.tolerate("quoted -agree-> agred", 0)
		w.run("a", "inspect; agree declined: forbidden")
		w.lists("agree declined: forbidden 1+0")
	}},
	{"an accepted step is ok after a new one", func(w workshop) {
		w.specify(repairEdges)
		w.tolerate("quoted -mend-> mended", 0)
		w.run("a", "inspect; __internal__ quoted: new; mend mended; collect")
	}},
	{"an acceptance carries over until it expires", func(w workshop) {
		w.specify(repairEdges)
		w.tolerate("quoted -mend-> mended", time.Hour)
		w.tolerate("quoted -scrap-> scrapped", 0)
		applied := w.specify(repairEdges, minuteTimeout)
		w.want("kept and dropped", fmt.Sprint(applied.GetAcceptancesKeptCount(), len(applied.GetAcceptancesKept()), applied.GetAcceptancesDroppedCount()), "2 2 0")
		w.wait(59 * time.Minute)
		w.run("a", "inspect; mend mended")
		w.wait(2 * time.Minute)
		w.run("b", "inspect; mend mended: forbidden")
		w.want("kept", w.specify(repairEdges+"; declined -collect-> collected").GetAcceptancesKept(), edges(w, "quoted -scrap-> scrapped"))
		w.run("c", "inspect; mend mended: forbidden")
		w.run("d", "inspect; scrap scrapped")
	}},
	{"restoring a version names the acceptances that it lacks", func(w workshop) {
		w.specify(repairEdges)
		w.specify(repairEdges, minuteTimeout)
		w.tolerate("quoted -mend-> mended", 0)
		w.want("dropped", w.specify(repairEdges).GetAcceptancesDropped(), edges(w, "quoted -mend-> mended"))
		w.run("a", "inspect; mend mended: forbidden")
	}},
}

var learnedCases = []workshopCase{
	{"a step that only its run proves wrong is listed as forbidden", func(w workshop) {
		w.specify(repairEdges, learnedFirst)
		w.teach(ownNames)
		w.run("a", "inspect priced; decline refused: new; mend fixed: forbidden")
		w.lists("decline refused: new 1+0", "mend fixed: forbidden 1+0")
	}},
	{"a step without a state follows the learned model", func(w workshop) {
		w.specify(repairEdges, learnedFirst)
		w.want("warnings", len(w.teach(ownNames)), 0)
		w.want("state", w.run("a", "inspect priced; agree").GetState(), "ordered")
	}},
	{"an acceptance changes one transition of a learned model, and carries over", func(w workshop) {
		w.specify(repairEdges, learnedFirst)
		w.teach(ownNames)
		w.tolerate("priced -shelve-> shelved", 0)
		w.run("a", "inspect priced; shelve shelved; pawn pawned: forbidden")
		w.want("kept", w.specify(repairEdges, learnedFirst, minuteTimeout).GetAcceptancesKeptCount(), 1)
		w.run("b", "inspect priced; shelve shelved; pawn pawned: forbidden")
	}},
	{"a learning model takes a forbidden step, and says so", func(w workshop) {
		w.specify(repairEdges, learnedFirst)
		w.run("a", "inspect priced")
		w.want("response", w.step("a", "mend", "fixed", "ok").GetConformance(), "forbidden")
		w.want("history and instance", w.steps("a")[2].GetConformance()+" "+w.get("a").GetConformance(), "forbidden forbidden")
		w.lists("mend fixed: forbidden 1+0")
	}},
	{"a name of the specification for another state gets a warning", func(w workshop) {
		w.specify(examEdges, learnedFirst)
		warnings := w.teach("pass passed; inform informed", "fail passed")
		w.want("warnings", len(warnings), 1)
		w.says(warnings[0], "fail", "passed", "failed")
		got, err := w.m.ReadModel(w.Context(), &spexv1.GetModelRequest{Spec: w.prefix})
		w.must(err)
		w.want("warnings of the model", got.GetWarnings(), warnings)
	}},
	{"an unfinished instance is not pruned", func(w workshop) {
		keepsUnfinished(w, "inspect quoted; agree agreed", "inspect quoted; decline declined")
	}},
	{"nor is one with its own names", func(w workshop) {
		keepsUnfinished(w, "inspect priced; agree ordered", "inspect priced; decline refused")
	}},
}

func keepsUnfinished(w workshop, unfinished, finished string) {
	w.specify(repairEdges, learnedFirst, minuteTimeout, func(s *typesv1.Specification) {
		s.PruneTimeout, s.PrunableStates = durationpb.New(2*time.Minute), &typesv1.PrunableStates{Kind: typesv1.PrunableStates_KIND_TERMINAL}
	})
	w.teach(unfinished, finished)
	w.run("open", unfinished)
	w.run("done", finished)
	w.wait(3 * time.Minute)
	_, err := w.m.Get(w.Context(), w.prefix+"done")
	w.wantReason(err, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND)
	w.want("timed out", w.get("open").GetTimedOut(), true)
	w.report("open", "mend mended: new")
}

var waitingCases = []workshopCase{
	{"one step that never comes makes one possible deviation", func(w workshop) {
		w.specify(repairEdges)
		w.init("", "a", "ok")
		backwards := []string{"collect", "mend", "agree", "inspect"}
		for i, action := range backwards[:3] {
			w.report("a", action+": pending", client.WithRequestID(action), client.WithAfter(backwards[i+1]))
			w.advance(time.Second)
		}
		w.wait(holdTime - 2500*time.Millisecond) // only the first hold ends
		w.want("history", w.history("a")[1:], "[2 agree agreed 3 mend mended 4 collect collected]")
		w.want("the reason", w.steps("a")[1].GetPossibleDeviations()[0].GetReason(), "cause")
		w.lists()
	}},
	{"a held step that needs a state stays with its instance", func(w workshop) {
		w.specify(repairEdges + "; agreed -mend-> scrapped")
		w.run("a", "inspect")
		w.report("a", "mend: pending", client.WithRequestID("mending"), client.WithAfter("consent"))
		w.report("a", "agree", client.WithRequestID("consent"))
		got, err := w.m.Get(w.Context(), w.prefix+"a")
		w.must(err)
		reports := w.reports(client.ReportLostStep)
		w.want("held, lost and reported", fmt.Sprint(len(got.GetHeld()), len(got.GetLost()), len(reports)), "0 1 1")
		lost, r := got.GetLost()[0], reports[0]
		w.want("the step", fmt.Sprint(lost.GetRequestId(), " ", lost.GetReason()), "mending LOSS_REASON_STATE_NEEDED")
		w.says(lost.GetExplanation(), `"mend"`, "names no state")
		w.want("the report", r.GetInstance()+r.GetExplanation(), w.prefix+"a"+lost.GetExplanation())
		w.want("a report from the future", r.GetTime().AsTime().After(w.clock().Add(time.Second)), false)
		w.report("a", "mend mended")
	}},
	{"a held step without an instance stays visible", func(w workshop) {
		w.specify(repairEdges)
		w.report("a", "inspect: pending", client.WithAfter(client.Begin))
		w.wait(11 * time.Minute)
		_, err := w.m.Get(w.Context(), w.prefix+"a")
		w.wantReason(err, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND)
		w.says(err.Error(), "inspect", "lost")
		for r, err := range w.m.Watch(testContext(w), client.WatchOptions{Oldest: true, Kinds: []client.ReportKind{client.ReportLostStep}}) {
			if w.must(err); r.GetInstance() == w.prefix+"a" {
				w.want("reason", r.GetLossReason(), typesv1.LossReason_LOSS_REASON_NO_INSTANCE)
				break
			}
		}
		w.init("", "a", "ok")
		w.want("lost steps of the late instance", w.get("a").GetLost(), 1)
	}},
	{"a timeout stays in the history", func(w workshop) {
		w.specify(repairEdges, minuteTimeout)
		w.run("a", "inspect")
		w.wait(2 * time.Minute)
		w.want("before the late step", w.steps("a")[1].GetTimedOut(), true)
		w.report("a", "agree; mend")
		for _, s := range w.steps("a") {
			w.want("timeout after "+s.GetAction(), s.GetTimedOut(), s.GetAction() == "inspect")
		}
	}},
}
