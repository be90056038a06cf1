package main

import (
	"os"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

const visaTransitions = `transitions:
  - {from: filed, action: grant, to: granted}
  - {from: filed, action: refuse, to: refused}
  - {from: filed, action: ask, to: asked}
  - {from: asked, action: reply, to: filed}
  - {from: asked, action: reply, to: withdrawn}
`

// session runs commands against a real server.
type session struct {
	*testing.T
	sh *shell
}

// says runs a command, and checks its status and that its output has each text, or lacks it after a "!".
// Line breaks and the widths of columns do not count.
func (s session) says(command string, status int, texts ...string) {
	s.Helper()
	code := s.sh.run(s.T, fields(command)...)
	out := s.sh.stdout.String() + s.sh.stderr.String()
	s.Logf("$ spex %s\n%s", command, out)
	if code != status {
		s.Errorf("exit %d, want %d", code, status)
	}
	for _, text := range texts {
		if part, absent := strings.CutPrefix(text, "!"); strings.Contains(strings.Join(strings.Fields(out), " "), part) == absent {
			s.Errorf("want %s", text)
		}
	}
}

func (s session) write(file, text string) {
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
}

func (s session) apply(name, settings string, texts ...string) {
	s.Helper()
	s.write("spec.yaml", "name: "+name+"\n"+settings+"\n"+visaTransitions)
	s.says("spec apply spec.yaml", 0, texts...)
}

func TestCommandsShowConformance(t *testing.T) {
	long.InGate(t)
	t.Chdir(t.TempDir())
	sh := newShell(startServer(t))
	for name, test := range map[string]func(session){
		"wrong state": wrongStateSession, "lost step": lostStepSession, "acceptances": acceptanceSession, "learning": learningSession, "times of a log": logTimesSession,
	} {
		t.Run(name, func(t *testing.T) { test(session{t, sh}) })
	}
}

func wrongStateSession(s session) {
	s.apply("typo", "model: specification")
	s.says("instance init typo t1 -o json", 0, `"conformance": "ok"`)
	s.says("instance init typo t2", 0)
	s.says("instance transition t1 ask askd", 1, "t1 forbidden", `not to "askd"`)
	s.says("instance transition t1 reply filed -o json", 1, `"conformance": "forbidden"`, `"deviates": true`)
	s.says("instance transition t1 grant", 0, "t1 ok", "!why")
	s.says("instance get t1", 0, "conformance forbidden", "ask askd forbidden", "grant granted ok")
	s.says(`instance list --spec typo --where 'conformance == "forbidden"'`, 0, "t1", "forbidden", "!t2")
	s.says("deviations --spec typo --fail-on-deviation", 1, "1 more forbidden step, such as askd --[reply]-> filed", "1 deviation open or back")
	s.says("model deviation typo 'filed --[ask]-> askd'", 0, "forbidden: ", "1 more forbidden step")
	s.says("watch --spec typo --from oldest --kind deviation,run_violation --limit 2", 0, "consequence of #2", "!run_violation")
	s.says("model reject typo 'filed --[ask]-> askd' --owner desk --reason bug", 0)
	s.says("deviations --spec typo --fail-on-deviation", 0)
	s.says("instance transition t2 ask askd", 1)
	s.says("deviations --spec typo --fail-on-deviation", 1, "again since it was marked fixed")
	s.says("model reject typo 'filed --[ask]-> askd' --owner desk --reason fixed", 0)
	s.says("deviations --spec typo --fail-on-deviation", 0)
}

func lostStepSession(s session) {
	s.apply("slow", "model: specification\ntransition_timeout: 10ms")
	s.says("instance init slow s1", 0)
	s.says("watch --spec slow --from oldest --kind timeout --limit 1", 0)
	s.says("instance list --spec slow --where timed_out", 0, "s1")
	s.says("instance transition s1 reply --after question", 0, "s1 pending")
	s.says("instance transition s1 ask --request-id question", 0)
	s.says("instance get s1", 0, `timeout in state "filed"`, "are lost", "Send it again with its state")
	s.says("instance get s1 --history 1 -o json", 0, `"reason": "state_needed"`)
	s.says("deviations --spec slow", 0, "were refused: invalid argument", "!is lost")
	s.says("instance list --where 'lost == 1'", 0, "1 step lost")
	s.says("watch --spec slow --from oldest --kind lost_step --limit 1", 0, `s1 held step "reply" is lost`, "names no state", "!no instance")
}

func acceptanceSession(s session) {
	s.apply("lenient", "model: specification")
	s.says("model accept lenient 'asked --[grant]-> granted' --force --owner desk --reason urgent", 0)
	s.apply("lenient", "model: specification\nhistory_limit: 50", "still accepted: asked --[grant]-> granted")
	s.says("model accept lenient 'asked --[refuse]-> refused' --force --owner desk --reason urgent", 0)
	s.apply("lenient", "model: specification", "no longer accepted: asked --[refuse]-> refused")
}

func learningSession(s session) {
	s.apply("pupil", "model: learned")
	s.write("log.csv", "case,activity,state\np1,reply,filed\n")
	s.says("replay log.csv --spec pupil --state state --complete", 1, "ok 0", "forbidden 1", "!timeout")
	s.says("replay log.csv --spec pupil --state state --complete -o json", 1, `"events": 1, "ok": 1`, `"forbidden": 1`)
	s.apply("muddled", "model: learned")
	s.says("instance init muddled m1", 0)
	s.says("instance transition m1 refuse granted", 0)
	s.says("model seal muddled", 0, "warning: muddled: ", `"granted"`)
	s.says("model get muddled", 0, "warning: muddled: ")
}

func logTimesSession(s session) {
	const replay = "replay log.csv --actions-only --spec "
	s.apply("timed", "model: specification\ntransition_timeout: 2d")
	s.write("log.csv", "case,activity,time\nl1,__initialisation__,2015-03-01\nl1,grant,2015-03-03\nl2,__initialisation__,2015-03-01\nl2,grant,2015-03-04\n")
	s.says(replay+"timed", 1, "timeouts 1", `timeout: "l2" stayed`)
	s.apply("patient", "model: specification\ntransition_timeout: 2d\non_error: {transition_timeout: accept}")
	s.says(replay+"patient --prefix again-", 0, "timeouts 1")
	s.write("log.csv", "case,activity\nl3,__initialisation__\nl3,grant\n")
	s.says(replay+"timed", 1, "not everything was checked: 1 step without a time", "--timestamp has to name")
	s.write("log.csv", "case,activity,time\nl4,grant,2015-03-01\nl4,ask,2016-03-01\n")
	s.says(replay+"timed", 1, "timeouts 0", "forbidden 1") // the case waited in a terminal state
	s.says("model deviation timed 'granted --[ask]-> granted'", 0, "since 2016-03-01", "l4 3 2016-03-01")
	s.says("watch --spec timed --from oldest --kind deviation --limit 1", 0, "2016-03-01", "the cluster received it")
}

func TestRetriesOfStepsAreExplained(t *testing.T) {
	s := presentSession(t)
	s.write("parcel.yaml", "{name: parcel, model: specification, transitions: [[new, send, sent], [sent, deliver, delivered]]}")
	s.says("spec apply parcel.yaml", 0)
	s.says("instance init parcel p", 0)
	s.says("instance transition p send --request-id r", 0)
	s.says("instance transition p deliver --request-id r", 3, "REQUEST_ID_REUSED", "give every request its own id", "!--prefix")
	s.says("instance delete p", 0)
	s.says("instance transition p send --request-id r", 0, "new --[send]-> (no longer known")
}
