package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

const deliverySpec = `name: parcel
model: specification
transitions:
  - [new, book, booked]
  - [booked, pay, paid]
  - [paid, ship, shipped]
  - [shipped, bounce, paid]
  - [shipped, deliver, delivered]
  - {action: refund, in: [paid, shipped]}
  - {action: note, in: any}
data: {n: number}
rules: [{name: covered, action: refund, require: sum.refund.n + data.n <= sum.pay.n}]
`

// parcelMoves has, for each action that changes the state of a parcel, the states before and after it.
var parcelMoves = map[string][2]string{
	"book": {"new", "booked"}, "pay": {"booked", "paid"}, "ship": {"paid", "shipped"}, "bounce": {"shipped", "paid"},
	"deliver": {"shipped", "delivered"},
}

// A parcelEvent is one record. The first of a parcel has the action "created", which the specification lacks.
type parcelEvent struct {
	Parcel  string    `json:"parcel"`
	Version int       `json:"version"`
	Did     string    `json:"did"`
	Was     string    `json:"was"`
	Is      string    `json:"is"`
	N       int       `json:"n"`
	At      time.Time `json:"at"`
}

// A deliveryMapping is one way to make steps of the events.
type deliveryMapping struct {
	keys string
	// byAction is set unless the mapping tells Spex only the state of an event. whole is set for "begins: true".
	byAction, whole bool
}

var deliveryMappings = map[string]deliveryMapping{
	"whole-actions":    {keys: `begins: true, action: e.did, data: {n: e.n}`, byAction: true, whole: true},
	"whole-states":     {keys: `begins: true, state: e.is`, whole: true},
	"whole-both":       {keys: `begins: true, action: e.did, from: e.was, state: e.is, data: {n: e.n}`, byAction: true, whole: true},
	"whole-versions":   {keys: `begins: true, action: e.did, position: e.version, data: {n: e.n}`, byAction: true, whole: true},
	"creation-actions": {keys: `begins: e.did == "created", action: e.did, data: {n: e.n}`, byAction: true},
	"creation-states":  {keys: `begins: e.did == "created", state: e.is`},
}

// randomLife returns the events of a parcel, some minutes apart. A third of the lives get a change that may make them faulty.
func randomLife(random *rand.Rand, id string, begun time.Time, m deliveryMapping) []parcelEvent {
	actions := []string{"created", "book", "pay", "ship"}
	for range random.IntN(3) {
		actions = append(actions, "bounce", "ship")
	}
	actions = append(actions, "deliver")[:2+random.IntN(len(actions))]
	for range random.IntN(4) {
		i := 1 + random.IntN(len(actions))
		extra := "note"
		if slices.Contains(actions[:i], "pay") && !slices.Contains(actions[:i], "deliver") && random.IntN(2) == 0 {
			extra = "refund"
		}
		actions = slices.Insert(actions, i, extra)
	}
	i := 1 + random.IntN(len(actions)-1)
	switch change := random.IntN(15); {
	case change == 0 && m.whole:
		actions = actions[i:]
	case change == 1:
		actions = slices.Delete(actions, i, i+1)
	case change == 2:
		actions = slices.Insert(actions, i, actions[1+random.IntN(len(actions)-1)])
	case change == 3:
		actions = slices.Insert(actions, i, "refund", "refund", "refund", "refund")
	case change == 4:
		actions = slices.Insert(actions, i, "melt")
	}
	var life []parcelEvent
	state, at := "new", begun
	for i, action := range actions {
		e := parcelEvent{Parcel: id, Version: i + 1, Did: action, Was: state, N: map[string]int{"pay": 100, "refund": 30}[action], At: at}
		if move, moves := parcelMoves[action]; moves {
			state = move[1]
		}
		e.Is, at = state, at.Add(time.Duration(2+random.IntN(900))*time.Second)
		life = append(life, e)
	}
	return life
}

// isFaulty says whether a life breaks the specification, as far as a mapping shows that.
func isFaulty(life []parcelEvent, m deliveryMapping) bool {
	if !m.byAction {
		isAllowed := func(e parcelEvent) bool {
			return e.Was == e.Is || slices.Contains(slices.Collect(maps.Values(parcelMoves)), [2]string{e.Was, e.Is})
		}
		return life[0].Is != "new" || slices.ContainsFunc(life, func(e parcelEvent) bool { return !isAllowed(e) })
	}
	balance := 0
	for i, e := range life {
		allowed := parcelMoves[e.Did][0] == e.Was
		switch e.Did {
		case "created", "melt": // the first record may have any name
			allowed = i == 0
		case "note":
			allowed = true
		case "pay":
			balance += e.N
		case "refund":
			balance -= e.N
			allowed = balance >= 0 && (e.Was == "paid" || e.Was == "shipped")
		}
		if !allowed {
			return true
		}
	}
	return false
}

// deliveryRun is one namespace that gets the events of some parcels.
type deliveryRun struct {
	session
	random  *rand.Rand
	mapping deliveryMapping
	// events are sorted by their times.
	events []parcelEvent
}

func (r deliveryRun) writeMapping(source string) {
	const step = `{spec: parcel, id: e.parcel, time: e.at, event_id: 'e.parcel + "/" + string(e.version)', %s}`
	r.write("m.yaml", fmt.Sprintf("name: m\nsource: %s\ndelay: 0s\nsteps: ["+step+"]\n", source, r.mapping.keys))
}

func (r deliveryRun) writeLog(name string, events []parcelEvent) {
	var log bytes.Buffer
	for _, e := range events {
		if err := json.NewEncoder(&log).Encode(e); err != nil {
			r.Fatal(err)
		}
	}
	r.write(name, log.String())
}

// serviceOf returns the number of the service that writes an event, from 0 to 2. Each parcel divides the actions in its own way.
func serviceOf(e parcelEvent) int { return int(xxhash.Sum64String(e.Parcel+" "+e.Did) % 3) }

func (r deliveryRun) asSortedFile() {
	r.writeLog("all.log", r.events)
	r.writeMapping("{jsonl: {file: all.log}}")
	r.says("ingest m.yaml", 1)
}

// asWebhooks delays a third of the events by up to two hours, and delivers some a second time.
func (r deliveryRun) asWebhooks() {
	type delivery struct {
		event parcelEvent
		at    time.Time
	}
	var all []delivery
	for _, e := range r.events {
		retried := e.At.Add(time.Duration(r.random.IntN(7200)) * time.Second)
		switch r.random.IntN(6) {
		case 0, 1:
			all = append(all, delivery{e, retried})
		case 2:
			all = append(all, delivery{e, e.At}, delivery{e, retried})
		default:
			all = append(all, delivery{e, e.At})
		}
	}
	slices.SortStableFunc(all, func(a, b delivery) int { return a.at.Compare(b.at) })
	var received []parcelEvent
	for _, d := range all {
		received = append(received, d.event)
	}
	r.writeLog("hooks.log", received)
	r.writeMapping("{jsonl: {file: hooks.log}}")
	r.says("ingest m.yaml", 1)
}

func (r deliveryRun) asFiles() {
	logs := map[int][]parcelEvent{}
	for _, e := range r.events {
		logs[serviceOf(e)] = append(logs[serviceOf(e)], e)
	}
	for service, events := range logs {
		r.writeLog(fmt.Sprintf("service-%d.log", service), events)
	}
	r.writeMapping("{jsonl: {file: service-*.log}}")
	r.says("ingest m.yaml", 1)
}

// asTopics has a backlog in a topic for each service, with two partitions.
func (r deliveryRun) asTopics() {
	var records []*kgo.Record
	for _, e := range r.events {
		value, _ := json.Marshal(e)
		records = append(records, &kgo.Record{Topic: fmt.Sprint("t", serviceOf(e)), Key: []byte(e.Parcel), Value: value})
	}
	r.ingestTopics(records, []string{"t0", "t1", "t2"}, func(broker string) {
		r.writeMapping(fmt.Sprintf("{kafka: {brokers: [%q], topics: [t0, t1, t2]}}", broker))
	})
}

// ingestTopics puts records into topics with two partitions each, and runs the mapping m.yaml until it has read them.
func (s session) ingestTopics(records []*kgo.Record, topics []string, writeMapping func(broker string)) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, topics...))
	if err != nil {
		s.Fatal(err)
	}
	defer broker.Close()
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...))
	if err != nil {
		s.Fatal(err)
	}
	defer producer.Close()
	if err := producer.ProduceSync(s.Context(), records...).FirstErr(); err != nil {
		s.Fatal(err)
	}
	writeMapping(broker.ListenAddrs()[0])

	ctx, stop := context.WithCancel(s.Context())
	var output bytes.Buffer
	var running sync.WaitGroup
	app := &cli.App{Stdout: &bytes.Buffer{}, Stderr: &output, Env: func(key string) string { return s.sh.env[key] }, Now: time.Now}
	running.Go(func() { run(ctx, app, fields("ingest m.yaml")) })
	committed := func() (n int64) {
		if group := broker.GroupInfo("spex-m"); group != nil {
			for _, partitions := range group.Commits {
				for _, commit := range partitions {
					n += commit.Offset
				}
			}
		}
		return n
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for limit := time.Now().Add(time.Minute); committed() < int64(len(records)) && time.Now().Before(limit); {
		<-tick.C
	}
	stop()
	running.Wait()
	if committed() < int64(len(records)) {
		s.Fatalf("ingest has committed %d of %d records:\n%s", committed(), len(records), &output)
	}
	s.says("ingest release m", 0)
}

// listedParcel is an element of spex instance list.
type listedParcel struct {
	ID      string
	Adopted bool
}

func (r deliveryRun) list(condition string) (parcels []listedParcel) {
	if status := r.sh.run(r.T, "instance", "list", "-o", "json", "--limit", "0", "--where", condition); status != 0 {
		r.Fatal(r.sh.stderr.String())
	}
	if err := json.Unmarshal(r.sh.stdout.Bytes(), &parcels); err != nil {
		r.Fatal(err)
	}
	return parcels
}

// parcelsWhere returns the parcels for which a condition holds.
func (r deliveryRun) parcelsWhere(condition string) map[string]bool {
	found := map[string]bool{}
	for _, parcel := range r.list(condition) {
		found[parcel.ID] = true
	}
	return found
}

// TestDeliveryAccusesNobody delivers random lives in several ways. No correct parcel is accused. A faulty one is, unless one of two limits
// of the manual applies, and Spex names it.
func TestDeliveryAccusesNobody(t *testing.T) {
	long.InGate(t)
	deliveries := map[string]func(deliveryRun){
		"sorted": deliveryRun.asSortedFile, "webhooks": deliveryRun.asWebhooks, "files": deliveryRun.asFiles, "topics": deliveryRun.asTopics,
	}
	parcels := long.Pick(100, 1500)
	server := startServerOn(t, newServerClock(time.Now()))
	for _, name := range slices.Sorted(maps.Keys(deliveryMappings)) {
		mapping, random := deliveryMappings[name], rand.New(rand.NewPCG(seed.First(), 1))
		lives, events := map[string][]parcelEvent{}, []parcelEvent(nil)
		for i := range parcels {
			id := fmt.Sprint("p", i)
			lives[id] = randomLife(random, id, time.Date(2025, 3, 1, 0, i, 0, 0, time.UTC), mapping)
			events = append(events, lives[id]...)
		}
		slices.SortStableFunc(events, func(a, b parcelEvent) int { return cmp.Compare(a.At.Unix(), b.At.Unix()) })
		for _, delivery := range slices.Sorted(maps.Keys(deliveries)) {
			t.Run(name+"/"+delivery, func(t *testing.T) {
				t.Chdir(t.TempDir())
				r := deliveryRun{session{t, newShell(server)}, rand.New(rand.NewPCG(seed.First(), 2)), mapping, events}
				r.sh.env["SPEX_NAMESPACE"], r.sh.env["XDG_STATE_HOME"] = name+"-"+delivery, t.TempDir()
				r.write("parcel.yaml", deliverySpec)
				r.says("spec apply parcel.yaml", 0)
				deliveries[delivery](r)
				r.judge(lives, delivery)
			})
		}
	}
}

// judge compares the verdicts with the truth.
func (r deliveryRun) judge(lives map[string][]parcelEvent, delivery string) {
	// Steps that are less than clock_skew apart may have happened in the order of their arrival.
	limits := `size(possible_deviations) > 0 && !lacks_step`
	// In one file, no step waits for a creation record that is retried.
	mayMissCreation := delivery == "webhooks" && !r.mapping.whole
	switch {
	case delivery == "sorted":
		limits = `false`
	case mayMissCreation:
		limits += ` || lacks_step`
	}
	accused, inDoubt := r.parcelsWhere(`conformance == "forbidden"`), r.parcelsWhere(limits)
	unchecked := r.parcelsWhere(`size(possible_deviations) + size(unchecked_rules) + held > 0 || lacks_step || impossible_time`)
	for _, parcel := range r.list(`true`) {
		if parcel.Adopted { // its creation record was dropped, which the list must say
			unchecked[parcel.ID], inDoubt[parcel.ID] = true, mayMissCreation
			r.says("deviations", 0, "dropped steps that were out of order")
		}
	}
	faulty, found := 0, 0
	for id, life := range lives {
		isWrong := isFaulty(life, r.mapping)
		if !r.mapping.byAction && r.mapping.whole && life[0].Is == "booked" { // the log may have no record of a creation
			inDoubt[id] = unchecked[id]
		}
		if isWrong {
			faulty++
		}
		if isWrong && accused[id] {
			found++
		}
		missed, slandered := isWrong && !accused[id] && !inDoubt[id], accused[id] && !isWrong
		if missed || slandered || unchecked[id] && !inDoubt[id] {
			var story []string
			for _, e := range life {
				story = append(story, e.Did+"@"+e.At.Format(time.TimeOnly))
			}
			r.Errorf("%s is faulty: %t, accused: %t, in doubt: %t; %s", id, isWrong, accused[id], inDoubt[id], strings.Join(story, " "))
			r.says("instance get "+id, 0)
		}
	}
	r.Logf("%d of %d faulty parcels are accused, and %d of all %d are in doubt", found, faulty, len(inDoubt), len(lives))
	if found*2 <= faulty {
		r.Error("doubts hide most faults")
	}
}
