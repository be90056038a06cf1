package golden

import (
	"fmt"
	"path"
	"testing"
	"time"
)

const (
	// claimsLevel is the feature level that claimsStory needs.
	claimsLevel = 13
	post        = "/v1/namespaces/post/"
	parcel      = `name: parcel
model: specification
cause_timeout: 300d
data: {amount: number}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: modest, action: insure, require: data.amount <= last.pay.amount}
transitions:
  - [new, pay, paid]
  - [paid, [refund, insure], paid]
  - [paid, ship, shipped]
  - [shipped, recall, paid]
  - [shipped, deliver, delivered]
`
	letter = `name: letter
model: specification
transitions:
  - [written, stamp, stamped]
  - [stamped, send, sent]
`
	insures = `"action": "insure", "data": {"amount": 5}`

	// relayed is a namespace of its own, since a stopped relay holds back the findings of others.
	relayed = "/v1/namespaces/relayed/"
)

// posted is a step at a minute of one hour. That minute is also its request id.
func posted(id string, minute int, fields string) call {
	const body = `{"request_id": "%d", "event_time": "2020-08-01T09:%02[1]d:00Z", %s}`
	return call{"POST", post + "instances/" + id + "/transitions", fmt.Sprintf(body, minute, fields)}
}

// claim is a record from a source that has the whole history of a parcel.
func claim(id string, position, minute int, fields string) call {
	const source = `"spec": "parcel", "begins": true, "position": {"source": "hooks", "major": %d, "global": true},
		"reading": {"first": true, "last": true, "mapping": 1, "skew_millis": 1000, "allowed_skew_millis": 300000, "whole_history": true}, %s`
	return posted(id, minute, fmt.Sprintf(source, position, fields))
}

// committed is a change of the parcel "streamed", read from one of several topics. The changes of one minute are one transaction.
func committed(topic string, position, minute int, fields string) call {
	const body = `{"spec": "parcel", "event_time": "2020-08-01T09:%02d:00Z", "position": {"source": "db/%s", "major": %d, "global": true},
		"reading": {"first": true, "last": true, "mapping": 2, "database": 1, "several_streams": true}, %s}`
	return call{"POST", post + "instances/streamed/transitions", fmt.Sprintf(body, minute, topic, position, fields)}
}

// dropped tells of a payment that its client has given up.
func dropped(id string, run int, time string) call {
	const body = `{"dropped": [{"namespace": "post", "run": %d, "count": 1, "steps": [{"id": %q, "action": "pay", "request_id": "10", "event_time": %q}]}]}`
	return call{"POST", "/v1/transitions:batch", fmt.Sprintf(body, run, id, time)}
}

// claimsStory has an instance for each thing that level 13 stores.
func claimsStory() []call {
	const begins, refunds = `"spec": "parcel", "begins": true`, `"action": "refund", "data": {"amount": 5}`
	return []call{
		{"POST", post + "specifications", parcel},
		// A beginning keeps the action of its record, and a step the time of a record that has repeated its state.
		claim("claimed", 1, 20, `"action": "melt"`),
		claim("repeated", 2, 1, `"to_state": "new"`),
		claim("repeated", 3, 10, `"to_state": "paid"`),
		claim("repeated", 4, 20, `"to_state": "shipped"`),
		claim("repeated", 5, 40, `"to_state": "shipped"`),
		// A step keeps its stream.
		committed("parcels", 1, 1, `"begins": true`),
		committed("parcels", 2, 10, `"action": "ship"`),
		// A cause is marked as missing while a step is held for it.
		posted("overtaken", 1, begins),
		posted("overtaken", 20, `"action": "ship", "after": ["10"]`),
		posted("overtaken", 30, `"action": "deliver"`),
		// A missing step has no possible time.
		posted("untimed", 1, begins),
		posted("untimed", 20, `"action": "ship"`),
		dropped("untimed", 1, "0001-01-01T00:00:00Z"),
		// A possible deviation keeps its values.
		posted("doubted", 1, begins),
		dropped("doubted", 2, "2020-08-01T09:10:00Z"),
		posted("doubted", 20, refunds),
		posted("doubted", 30, refunds),
		// An unchecked rule is listed under an adoption, under unseen steps, and under its own name.
		posted("adopted", 20, `"spec": "parcel", "adopt": true, `+insures),
		posted("resynced", 1, begins),
		posted("resynced", 10, `"spec": "parcel", "resync": true, "to_state": "paid"`),
		posted("resynced", 20, insures),
		posted("lacking", 1, begins),
		posted("lacking", 10, `"action": "pay"`),
		posted("lacking", 20, insures),
		// An outbox has had steps of only one of its specifications.
		{"POST", relayed + "specifications", parcel},
		{"POST", relayed + "specifications", letter},
		{"POST", relayed + "watermarks", `{"source": "outbox.post", "all_specs": true, "read_until": "2020-08-01T09:00:00Z", "delivered": {"specs": ["parcel"]}}`},
	}
}

// laterLetters is how many letters deviate after the acceptance has expired. One of them is in the shard of the letter "cleared".
const laterLetters = 4

// outlastAcceptance stores a deviation that an acceptance has cleared, and further ones from after that acceptance has expired.
func outlastAcceptance(t *testing.T, address string) {
	t.Helper()
	sendUnstamped := func(id string) {
		wantAnswer(t, address, posted(id, 1, `"spec": "letter", "begins": true`), map[string]any{"conformance": "ok"})
		wantAnswer(t, address, posted(id, 20, `"action": "send", "to_state": "sent"`), map[string]any{"conformance": "forbidden"})
	}
	perform(t, address, call{"POST", post + "specifications", letter})
	sendUnstamped("cleared")
	const acceptance = `{"transitions": [{"from": "written", "action": "send", "to": "sent"}], "owner": "ann", "reason": "a trial",
		"force": true, "expires_at": %q}`
	expiry := time.Now().Add(3 * time.Second)
	perform(t, address, call{"POST", post + "models/letter/accept", fmt.Sprintf(acceptance, expiry.Format(time.RFC3339Nano))})
	time.Sleep(time.Until(expiry) + 5*time.Second) // a timer of the release ends the acceptance
	for n := range laterLetters {
		sendUnstamped(fmt.Sprint("later-", n))
	}
}

// claimsQuestions change nothing.
func claimsQuestions() []call {
	list := []call{{"GET", post + "deviations", ""}, {"GET", post + "instances", ""}}
	for _, id := range []string{"claimed", "repeated", "streamed", "overtaken", "untimed", "doubted", "adopted", "resynced", "lacking", "cleared"} {
		list = append(list, call{"GET", post + "instances/" + id + "/history", ""})
	}
	return list
}

// wantClaims checks what only new steps show of claimsStory.
func wantClaims(t *testing.T, address string) {
	t.Helper()
	// wantAfter sends a step, and looks at its instance.
	wantAfter := func(step call, state, seq, conformance string) {
		t.Helper()
		perform(t, address, step)
		in := map[string]any{"state": state, "seq": seq, "conformance": conformance, "lacks_step": false}
		wantAnswer(t, address, call{"GET", path.Dir(step.path), ""}, map[string]any{"instance": in})
	}
	// The former beginning becomes a forbidden step, and the repetition an allowed one.
	wantAfter(claim("claimed", 6, 1, `"action": "create"`), "new", "2", "forbidden")
	wantAfter(claim("repeated", 7, 30, `"to_state": "paid"`), "shipped", "5", "ok")
	// Each payment goes before the stored steps. The last one covers only one of the refunds.
	const pays = `"action": "pay", "data": {"amount": 7}`
	wantAfter(committed("payments", 1, 10, pays), "shipped", "3", "ok")
	wantAfter(posted("overtaken", 10, pays), "delivered", "4", "ok")
	wantAfter(posted("untimed", 10, pays), "shipped", "3", "ok")
	wantAfter(posted("doubted", 10, pays), "paid", "4", "forbidden")

	for id, listedAs := range map[string]string{"adopted": "adoption", "resynced": "unseen", "lacking": "earlier"} {
		wantAnswer(t, address, posted(id, 30, insures), map[string]any{"findings": []any{map[string]any{"listed_as": listedAs}}})
	}

	// Findings wait for the stopped relay only in the specification that it has delivered.
	for spec, waits := range map[string]bool{"parcel": true, "letter": false} {
		_, answer, err := ask(address, call{"GET", relayed + "deviations?settling.await_through=1970-01-01T00:00:00Z&spec=" + spec, ""})
		problems := lost("", map[string]any{"checked": []any{map[string]any{"settled_until": "2020-08-01T09:00:00Z"}}}, answer)
		if err != nil || (len(problems) == 0) != waits {
			t.Errorf("the findings of %s wait for the relay: want %t, got %v, %v", spec, waits, answer, err)
		}
	}
}

// wantCleared checks that the withdrawal of the cleared step of outlastAcceptance leaves the count of the later ones.
func wantCleared(t *testing.T, address string) {
	t.Helper()
	wantAnswer(t, address, posted("cleared", 10, `"action": "stamp"`), map[string]any{"withdrawn_seqs": []any{"2"}})
	counted := map[string]any{"count": fmt.Sprint(laterLetters)}
	wantAnswer(t, address, call{"GET", post + "deviations?spec=letter", ""}, map[string]any{"list": []any{counted}})
}
