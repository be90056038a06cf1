//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

const laundrySpec = `
name: laundry
model: specification
transitions: [[dirty, wash, wet], [wet, spin, damp], [damp, fold, done]]
data: {degrees: number}
rules: [{name: gentle, action: wash, require: data.degrees <= 60}]
`

// correctedAnswers has, by call, words of the answers that the changelog announces as corrected since the last release.
var correctedAnswers = map[string]string{
	"check unmeasured wash": "unchecked",
	"stored unmeasured":     "wash wet unchecked",
	"stored excused":        "fold done unchecked",
	"verify unmeasured":     "conformance: unchecked",
	"verify excused":        "conformance: unchecked",
	"verify unfinished":     "conformance: unchecked",
	"verify reused":         "conformance: unchecked",
}

// A laundryServer is a node for the calls of TestReleasedClients.
type laundryServer struct {
	*servers
	web string
}

func startLaundryServer(t *testing.T, program string) laundryServer {
	web := freePorts(t, 1)[0]
	s := newServers(t, 1, "--shards", "1", "--replicas", "1", "--http-listen", web)
	s.startRelease(program)
	return laundryServer{s, web}
}

// play makes all calls with a driver in a new namespace, and returns the answers by the names of the calls.
func (s laundryServer) play(t *testing.T, namespace string, command []string) map[string]string {
	env := []string{"SPEX_URL=http://" + s.web, "SPEX_NAMESPACE=" + namespace, "SPEX_QUEUE_DIR=" + t.TempDir(), "SPEX_SERVICE=washer"}
	l := &laundry{t: t, driver: startDriver(t, command, env), other: s.dialNamespace(namespace), answers: map[string]string{}}
	if _, err := l.other.ApplyYAML(t.Context(), "laundry.yaml", []byte(laundrySpec)); err != nil {
		t.Fatal(err)
	}
	l.correctSteps()
	l.faultySteps()
	l.missingSteps()
	l.driver.exit()
	l.readStored()
	return l.answers
}

// A laundry makes calls with one client at one server.
type laundry struct {
	t      *testing.T
	driver *clientDriver
	// other stands for another process, of whose steps the driver knows nothing.
	other   *client.Client
	answers map[string]string
}

// laundryTime returns the event time of an action, which is the same for all instances and servers.
func laundryTime(action string) time.Time {
	hour := map[string]int{"wash": 1, "spin": 2, "fold": 3}[action]
	return time.Date(2020, 5, 1, hour, 0, 0, 0, time.UTC)
}

// call makes a call, and keeps its answer.
func (l *laundry) call(c clientCall) string {
	name := strings.TrimSpace(fmt.Sprintf("%s %v %s", c.Call, c.ID, c.Name))
	if _, taken := l.answers[name]; taken {
		l.t.Fatalf("two calls have the name %q", name)
	}
	c.Time = laundryTime(c.Name)
	l.answers[name] = varyingText.ReplaceAllString(l.driver.send(c), "*")
	return l.answers[name]
}

// wash begins an instance, and checks its first step.
func (l *laundry) wash(id string, degrees int) {
	l.call(clientCall{Call: "begin", ID: id, Name: "laundry", Meta: map[string]string{"owner": "Zoë"}})
	l.call(clientCall{Call: "check", ID: id, Name: "wash", Data: map[string]any{"degrees": degrees}})
}

// verify also demands a result, since a client that reaches neither server gives equal answers too.
func (l *laundry) verify(id string, passes bool) {
	l.t.Helper()
	answer := l.call(clientCall{Call: "verify", ID: id})
	if (answer == "ok") != passes {
		l.t.Errorf("verify %s answers: %s", id, answer)
	}
}

func (l *laundry) correctSteps() {
	trace := map[string]string{"traceparent": "00-" + strings.Repeat("7a", 16) + "-" + strings.Repeat("3c", 8) + "-01"}
	l.wash("wool/é 1", 30)
	l.call(clientCall{Call: "step", ID: "wool/é 1", Name: "spin", RequestID: "spun", Headers: trace})
	l.call(clientCall{Call: "check", ID: "wool/é 1", Name: "fold", After: []string{"spun"}})
	l.verify("wool/é 1", true)

	l.wash("repeated", 30)
	l.call(clientCall{Call: "step", ID: "repeated", Name: "spin", RequestID: "once"})
	l.call(clientCall{Call: "check", ID: "repeated", Name: "spin", RequestID: "once"})
	l.verify("repeated", true)

	l.wash("late", 30)
	l.call(clientCall{Call: "check", ID: "late", Name: "fold"})
	l.call(clientCall{Call: "check", ID: "late", Name: "spin"})
	l.verify("late", true)

	l.call(clientCall{Call: "check", ID: "adopted", Name: "fold", Adopt: "laundry"})
	l.verify("adopted", true)
}

func (l *laundry) faultySteps() {
	l.wash("hasty", 30)
	l.call(clientCall{Call: "check", ID: "hasty", Name: "fold"})
	l.verify("hasty", false)

	l.wash("boiled", 95)
	l.verify("boiled", false)

	l.call(clientCall{Call: "begin", ID: "unmeasured", Name: "laundry"})
	l.call(clientCall{Call: "check", ID: "unmeasured", Name: "wash"})
	l.verify("unmeasured", false)

	l.wash("reused", 30)
	l.call(clientCall{Call: "check", ID: "reused", Name: "spin", RequestID: "twice"})
	l.call(clientCall{Call: "check", ID: "reused", Name: "fold", RequestID: "twice"})
	l.verify("reused", false)

	l.verify("unknown", false)
}

func (l *laundry) missingSteps() {
	tooLarge := client.WithData(map[string]string{"label": strings.Repeat("a", 4096)})
	for _, id := range []string{"excused", "unfinished", "mended"} {
		l.wash(id, 30)
		_, err := l.other.Transition(l.t.Context(), id, "spin", "", tooLarge, client.WithRequestID("large"), client.WithEventTime(laundryTime("spin")))
		if err == nil {
			l.t.Fatalf("the large step of %s was not refused", id)
		}
	}
	l.call(clientCall{Call: "check", ID: "excused", Name: "fold"})
	l.verify("excused", false)

	l.call(clientCall{Call: "verify", ID: "unfinished"})

	l.call(clientCall{Call: "check", ID: "mended", Name: "spin", RequestID: "large"})
	l.verify("mended", true)
}

// readStored adds the metadata and the steps of each instance to the answers.
func (l *laundry) readStored() {
	for in, err := range l.other.List(l.t.Context(), client.ListFilter{}) {
		if err != nil {
			l.t.Fatal(err)
		}
		text := fmt.Sprintln(in.GetMeta())
		for step, err := range l.other.History(l.t.Context(), in.GetId()) {
			if err != nil {
				l.t.Fatal(err)
			}
			// A server corrects the times of a request that was slow.
			hour := step.GetEventTime().AsTime().Round(time.Hour)
			text += fmt.Sprintln(hour, step.GetAction(), step.GetState(), step.GetConformance(), step.GetData(), step.GetSender().GetService(), step.GetTraceId())
		}
		l.answers["stored "+in.GetId()] = text
	}
}
