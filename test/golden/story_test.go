package golden

import (
	"fmt"
	"slices"
	"strings"
)

// call is a request to the HTTP interface.
type call struct{ method, path, body string }

const order = `name: order
model: learned
transitions:
  - {from: cart, action: checkout, to: pending}
  - {from: pending, action: pay, to: paid}
  - {from: pending, action: cancel, to: cancelled}
  - {from: paid, action: ship, to: shipped}
`

const ticket = `name: ticket
model: learned
transitions:
  - {from: open, action: assign, to: assigned}
  - {from: assigned, action: solve, to: closed}
history_limit: 3
transition_timeout: 90d
prune_timeout: 400d
`

// story is what clients do before the server is killed: every kind of thing that a cluster stores. All releases
// understand it.
func story() []call {
	const space = "/v1/namespaces/"
	list := []call{
		{"POST", space + "default/specifications", order},
		{"POST", space + "shop/specifications", ticket},
	}
	seq := map[string]int{}
	begin := func(namespace, spec, id string) {
		seq[id] = 1
		list = append(list, call{"POST", space + namespace + "/instances", fmt.Sprintf(`{"spec": %q, "id": %q, "meta": {"customer": "ann", "size": "7"}, "request_id": "begin %[2]s"}`, spec, id)})
	}
	step := func(namespace, id, action, to string) {
		seq[id]++
		list = append(list, call{"POST", space + namespace + "/instances/" + id + "/transitions",
			fmt.Sprintf(`{"action": %q, "to_state": %q, "request_id": "%[3]s %[1]s", "expected_seq": %[4]d}`, action, to, id, seq[id])})
	}
	// The model learns from complete orders, and is sealed. After that an order deviates twice.
	for i := range 3 {
		id := fmt.Sprint("learn-", i)
		begin("default", "order", id)
		step("default", id, "checkout", "pending")
		if i == 0 {
			step("default", id, "cancel", "cancelled")
			continue
		}
		step("default", id, "pay", "paid")
		step("default", id, "ship", "shipped")
	}
	list = append(list, call{"POST", space + "default/models/order/seal", "{}"})
	begin("default", "order", "odd")
	step("default", "odd", "pay", "paid")
	step("default", "odd", "ship", "shipped")
	step("default", "odd", "return", "cart")
	list = append(list,
		call{"POST", space + "default/models/order/reject", `{"transitions": [{"from": "cart", "action": "pay", "to": "paid"}], "owner": "ann", "reason": "a bug"}`},
		call{"POST", space + "default/models/order/accept", `{"transitions": [{"from": "shipped", "action": "return", "to": "cart"}], "owner": "ann", "reason": "a new way", "force": true}`},
		call{"POST", space + "default/instances:mock", `{"spec": "order", "id": "mocked", "state": "paid", "request_id": "mock"}`},
	)
	begin("default", "order", "gone")
	list = append(list, call{"DELETE", space + "default/instances/gone", ""})
	// This model still learns. The long texts make the shard write a snapshot, and continue its log after it.
	begin("shop", "ticket", "t-1")
	step("shop", "t-1", "assign", "assigned")
	long := strings.Repeat("a long text. ", 600)
	for i := range 1200 {
		list = append(list,
			call{"POST", space + "shop/instances", fmt.Sprintf(`{"spec": "ticket", "id": "long", "meta": {"text": %q}, "request_id": "long %d"}`, long, i)},
			call{"DELETE", space + "shop/instances/long", ""})
	}
	step("shop", "t-1", "solve", "closed")
	begin("shop", "ticket", "t-2")
	list = append(list,
		call{"PATCH", "/v1/cluster/settings", `{"request_window": "43200s", "spec_versions": 7}`},
		call{"PATCH", "/v1/cluster/placement", `{"paused": true}`},
	)
	return list
}

const (
	// lookupLevel is the feature level that lookupStory needs.
	lookupLevel = 5
	lab         = "/v1/namespaces/lab/"
	sample      = `name: sample
model: specification
transitions:
  - {from: taken, action: label, to: labelled}
  - {from: labelled, action: test, to: positive}
  - {from: labelled, action: test, to: negative}
`
)

// lookupStory stores an acceptance that has carried over, a deviation with a consequence, and a lost step.
func lookupStory() []call {
	list := []call{
		{"POST", lab + "specifications", sample},
		{"POST", lab + "models/sample/accept", `{"transitions": [{"from": "taken", "action": "test", "to": "positive"}], "owner": "ann", "reason": "urgent", "force": true}`},
		{"POST", lab + "specifications", sample + "history_limit: 50\n"},
	}
	run := func(id string, steps ...string) {
		list = append(list, call{"POST", lab + "instances", fmt.Sprintf(`{"spec": "sample", "id": %q}`, id)})
		for _, body := range steps {
			list = append(list, call{"POST", lab + "instances/" + id + "/transitions", body})
		}
	}
	run("urgent", `{"action": "test", "to_state": "positive"}`)
	run("astray", `{"action": "label", "to_state": "labeled", "event_time": "2020-02-02T00:00:00Z"}`, `{"action": "test", "to_state": "negative"}`)
	run("lost", `{"action": "test", "request_id": "test", "after": ["label"]}`, `{"action": "label", "request_id": "label"}`)
	return list
}

const (
	// erasureLevel is the feature level that erasureStory needs.
	erasureLevel = 6
	clinic       = "/v1/namespaces/clinic/"
)

// erasureStory erases an instance that has deviated.
func erasureStory() []call {
	return []call{
		{"POST", clinic + "specifications", sample},
		{"POST", clinic + "instances", `{"spec": "sample", "id": "private"}`},
		{"POST", clinic + "instances/private/transitions", `{"action": "test", "to_state": "positive"}`},
		{"POST", clinic + "instances:erase", `{"ids": ["private"]}`},
	}
}

const (
	// rulesLevel is the feature level that rulesStory needs.
	rulesLevel = 7
	bank       = "/v1/namespaces/bank/"
	account    = `name: account
model: specification
data: {amount: number, card: text}
timeouts: {frozen: 30d}
transitions:
  - {from: open, action: deposit, to: open}
  - {from: open, action: withdraw, to: open}
  - {from: open, action: freeze, to: frozen}
  - {from: frozen, action: thaw, to: open}
  - {from: open, action: close, to: closed}
rules:
  - {name: covered, action: withdraw, per: [card], require: sum.withdraw.amount + data.amount <= sum.deposit.amount}
  - {name: refilled, action: withdraw, per: [card], expect: deposit, within: 60d}
`
)

// booked is a step of an account.
func booked(id, fields string) call {
	return call{"POST", bank + "instances/" + id + "/transitions", "{" + fields + "}"}
}

// read is a step of an account that was read from a log.
func read(id string, position int, fields string) call {
	return booked(id, fmt.Sprintf(`"spec": "account", "position": {"source": "log", "major": %d, "global": true}, %s`, position, fields))
}

// rulesStory stores totals, open deadlines, the timeout of a state, every kind of step, and positions: of instances, of
// tombstones, and of an erased instance.
func rulesStory() []call {
	return []call{
		{"POST", bank + "specifications", account},
		{"POST", bank + "instances", `{"spec": "account", "id": "ruled"}`},
		booked("ruled", `"action": "deposit", "data": {"amount": "100.50", "card": "a"}`),
		booked("ruled", `"action": "withdraw", "data": {"amount": "60", "card": "a"}`),
		booked("ruled", `"action": "withdraw", "data": {"amount": "1", "card": "b"}`),
		read("adopted", 1, `"to_state": "open", "snapshot": true, "meta": {"branch": "north"}`),
		read("adopted", 2, `"action": "withdraw", "data": {"amount": "5", "card": "a"}`),
		read("adopted", 3, `"to_state": "frozen"`),
		read("astray", 4, `"begins": true`),
		read("astray", 5, `"from_state": "frozen", "to_state": "open", "request_id": "missed"`),
		read("astray", 6, `"to_state": "closed", "resync": true`),
		read("astray", 7, `"to_state": "open"`),
		read("forgotten", 8, `"begins": true`),
		read("forgotten", 9, `"forget": true`),
		read("erased", 10, `"begins": true`),
		{"POST", bank + "instances:erase", `{"ids": ["erased"]}`},
	}
}

// rulesQuestions change nothing.
func rulesQuestions() (list []call) {
	for _, path := range []string{"deviations", "instances", "instances/ruled/history", "instances/adopted/history", "instances/astray/history"} {
		list = append(list, call{"GET", bank + path, ""})
	}
	return append(list,
		read("astray", 5, `"from_state": "frozen", "to_state": "open", "request_id": "missed"`),
		read("adopted", 1, `"to_state": "open"`), read("forgotten", 8, `"begins": true`), read("erased", 10, `"begins": true`))
}

// questions are the calls whose answers later releases must repeat, about data that began at a feature level. Repeated
// requests come last, since they change the counts of received steps that other answers have.
func questions(level int) []call {
	var list []call
	if level >= rulesLevel {
		list = rulesQuestions()
	}
	if level >= doubtsLevel {
		list = append(list, doubtsQuestions()...)
	}
	if level >= piecesLevel {
		list = append(list, piecesQuestions()...)
	}
	if level >= claimsLevel {
		list = append(list, claimsQuestions()...)
	}
	if level >= erasureLevel {
		list = append(list, call{"GET", clinic + "deviations", ""}, call{"GET", clinic + "instances/private", ""})
	}
	if level >= lookupLevel {
		for _, path := range []string{"deviations", "instances", "models/sample", "instances/astray/history", "instances/lost/history", "instances/urgent/history"} {
			list = append(list, call{"GET", lab + path, ""})
		}
	}
	for _, space := range []string{"default", "shop"} {
		for _, path := range []string{"specifications", "models", "instances?page_size=100", "deviations"} {
			list = append(list, call{"GET", "/v1/namespaces/" + space + "/" + path, ""})
		}
	}
	for _, path := range []string{
		"default/specifications/order", "default/models/order", "default/models/order/history", "default/instances/odd/history", "default/instances/mocked", "default/instances/gone",
		"shop/specifications/ticket", "shop/models/ticket", "shop/instances/t-1/history?page_size=2", "shop/instances/t-2",
	} {
		list = append(list, call{"GET", "/v1/namespaces/" + path, ""})
	}
	list = append(list, call{"GET", "/v1/cluster/settings", ""},
		// The server knows the requests that it has answered.
		call{"POST", "/v1/namespaces/default/instances", `{"spec": "order", "id": "odd", "meta": {"customer": "ann", "size": "7"}, "request_id": "begin odd"}`},
		call{"POST", "/v1/namespaces/default/instances/odd/transitions", `{"action": "pay", "to_state": "paid", "request_id": "odd pay", "expected_seq": 2}`})
	slices.SortStableFunc(list, func(a, b call) int { return strings.Compare(a.method, b.method) })
	return list
}
