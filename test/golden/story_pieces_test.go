package golden

import (
	"fmt"
	"testing"
)

const (
	// piecesLevel is the feature level that piecesStory needs.
	piecesLevel = 12
	library     = "/v1/namespaces/library/"
	card        = `name: card
model: specification
event_times: exact
data: {books: number}
rules:
  - {name: lent, action: return, require: sum.return.books + data.books <= sum.borrow.books}
transitions:
  - [issued, activate, active]
  - [active, [borrow, return], active]
  - [active, cancel, cancelled]
`
	cardIsRenewed = card + "  - [cancelled, renew, active]\n"

	// longCard is in the shard that writes a snapshot during story, so its pieces are on disk. It borrows a book in each of loans steps.
	longCard = "avid"
	loans    = 100
)

// carded is a step of a card, at a second of one hour. That second is also its request id.
func carded(id string, second int, fields string) call {
	const body = `{"request_id": "%d", "event_time": "2020-07-01T09:%02d:%02dZ", %s}`
	return call{"POST", library + "instances/" + id + "/transitions", fmt.Sprintf(body, second, second/60, second%60, fields)}
}

// loan is step n of longCard after its activation.
func loan(n int) call { return carded(longCard, 10*n, `"action": "borrow", "data": {"books": 1}`) }

// piecesStory stores an instance in pieces, a lost commit, and an instance that is due to move to the heir of its version.
func piecesStory() []call {
	const begins = `"spec": "card", "begins": true`
	list := []call{
		{"POST", library + "specifications", card},
		carded("resting", 1, begins),
		carded("resting", 2, `"action": "activate"`),
		carded("resting", 3, `"action": "cancel"`),
		{"POST", library + "specifications", cardIsRenewed},
		{"POST", library + "specifications/card/migrate", `{"superseded_versions": [1]}`},
		carded("undone", 1, begins+`, "reading": {"outbox": 7, "round": 1}`),
		carded("undone", 2, `"action": "activate", "reading": {"outbox": 7, "round": 2}`),
		{"POST", library + "lost-commits", `{"loss": {"source": "outbox.cards", "outbox": 7, "kept_round": 1, "last_round": 2, "time": "1593594005000000000"}}`},
		carded(longCard, 1, begins),
		carded(longCard, 2, `"action": "activate"`),
	}
	for n := range loans {
		list = append(list, loan(1+n))
	}
	return list
}

// piecesQuestions change nothing. The last one repeats a request that is in a piece.
func piecesQuestions() (list []call) {
	for _, path := range []string{"deviations", "instances", "instances/undone/history", "instances/" + longCard + "/history?page_size=4"} {
		list = append(list, call{"GET", library + path, ""})
	}
	return append(list, loan(20))
}

// wantPieces checks what only new steps show of piecesStory: the totals of the long instance after a late step, the move to the heir,
// and that a step whose commit was lost is only a possible deviation when it is taken again.
func wantPieces(t *testing.T, address string) {
	t.Helper()
	want := func(c call, fields map[string]any) { wantAnswer(t, address, c, fields) }
	ok := map[string]any{"conformance": "ok", "unchecked_rules": []any{}}
	want(carded(longCard, 10*loans-95, `"action": "return", "data": {"books": 90}`), ok)
	want(carded(longCard, 10*loans+10, `"action": "return", "data": {"books": 10}`), ok)
	want(carded(longCard, 10*loans+20, `"action": "return", "data": {"books": 1}`), map[string]any{"conformance": "forbidden"})
	want(carded("resting", 10, `"action": "renew"`), map[string]any{"conformance": "ok", "spec_version": "2"})
	want(carded("undone", 10, `"action": "activate", "reading": {"outbox": 7, "round": 3}`), map[string]any{"conformance": "unchecked"})
}
