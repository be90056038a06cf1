//go:build e2e && linux

package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const subscriptionSpec = `
name: subscription
model: specification
transitions:
  - {from: trial, action: activate, to: active}
  - {from: active, action: charge, to: active}
  - {from: active, action: cancel, to: cancelled}
`

// A billing is a subscription service of two Python processes on PostgreSQL, watched by a Spex node with the default settings.
type billing struct {
	*database
	client *client.Client
	// front activates and cancels subscriptions, and biller charges them.
	front, biller *clientDriver
	inbox         *inbox
	subscribed    int
}

// startBilling starts testdata/races/worker.py twice, with its argument evidence. settings are further lines of the specification.
func startBilling(t *testing.T, evidence, settings string) *billing {
	python := cmp.Or(os.Getenv("SPEX_E2E_PYTHON"), "python3")
	if err := exec.CommandContext(t.Context(), python, "-c", "import psycopg").Run(); err != nil {
		t.Skipf("NOT TESTED: %s has no module psycopg, and SPEX_E2E_PYTHON names no other Python: %v", python, err)
	}
	b := &billing{inbox: &inbox{}}
	receiver := httptest.NewServer(b.inbox)
	t.Cleanup(receiver.Close)
	web := freePorts(t, 1)[0]
	b.database = databaseBeside(t, startPostgres(t), startServers(t, 1, "--shards", "2", "--http-listen", web, "--notify-url", receiver.URL))
	b.sql("create table subscriptions (id text primary key, status text default 'trial', version int default 1, charged_while text)")
	b.spex.spex("spec", "apply", b.write("subscription.yaml", subscriptionSpec+settings))
	b.client = b.spex.dial()
	command := []string{python, "-B", "testdata/races/worker.py", evidence}
	env := []string{"PYTHONPATH=../../sdk/python", "SPEX_URL=http://" + web, "DATABASE_URL=" + b.URL("postgres")}
	b.front, b.biller = startDriver(t, command, env), startDriver(t, command, env)
	return b
}

// subscribe makes new subscriptions, and lets the front process make further calls for each.
func (b *billing) subscribe(n int, calls ...string) (ids []string) {
	for range n {
		b.subscribed++
		id := fmt.Sprint("subscription-", b.subscribed)
		for _, call := range slices.Concat([]string{"subscribe"}, calls) {
			b.front.do(call, id, "")
		}
		ids = append(ids, id)
	}
	b.front.flush()
	return ids
}

// atOnce gives both processes a call for each subscription at the same moment. Nothing but the database orders what they do.
func (b *billing) atOnce(ids []string, ofFront, ofBiller string) {
	for _, id := range ids {
		if err := json.NewEncoder(b.biller.calls).Encode(clientCall{Call: ofBiller, ID: id}); err != nil {
			b.Fatal(err)
		}
		b.front.do(ofFront, id, "")
		if err := b.biller.answers.Decode(new(string)); err != nil {
			b.Fatal(err)
		}
	}
	b.front.flush()
	b.biller.flush()
}

// handOver activates new subscriptions, and charges each as soon as it is active. That is correct, but the biller may report first.
func (b *billing) handOver(n int) { b.atOnce(b.subscribe(n), "activate", "charge_once_active") }

// race cancels and charges new subscriptions at the same time.
func (b *billing) race(n int) { b.atOnce(b.subscribe(n, "activate"), "cancel", "charge") }

// A subscription is what the database and Spex know about one row.
type subscription struct {
	*spexv1.Instance
	// isBug is the truth: the row was cancelled when the biller updated it.
	isBug bool
	// charge is nil if the biller did nothing. rival is the front's last step: cancel in a race, and activate in a handover.
	charge, rival *spexv1.Step
}

// lead returns by how much the event time of the charge is after that of its rival.
func (s subscription) lead() time.Duration {
	return s.charge.GetEventTime().AsTime().Sub(s.rival.GetEventTime().AsTime())
}

func (b *billing) subscriptions() (list []subscription) {
	for _, row := range b.sql("select id, coalesce(charged_while, '') from subscriptions") {
		resp, err := b.client.Get(b.Context(), row[0])
		if err != nil {
			b.Fatal(err)
		}
		steps := map[string]*spexv1.Step{}
		for st, err := range b.client.History(b.Context(), row[0]) {
			if err != nil {
				b.Fatal(err)
			}
			steps[st.GetAction()] = st
		}
		if charged := row[1] != ""; charged != (steps["charge"] != nil) {
			b.Fatalf("%s was charged while %q, and has the steps %v", row[0], row[1], steps)
		}
		list = append(list, subscription{resp.GetInstance(), row[1] == "cancelled", steps["charge"], cmp.Or(steps["cancel"], steps["activate"])})
	}
	return list
}

// A message is what the webhook gets.
type message struct {
	Type string
	Data struct{ Title, Text, Deviation string }
}

// An inbox is the receiver of the webhook.
type inbox struct {
	mu       sync.Mutex // guards messages
	messages []message
}

func (i *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var m message
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.messages = append(i.messages, m)
}

func (i *inbox) all() []message {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.messages)
}
