package fsm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// playChanges is play for the changes of a database in several topics. The option place is LOG/NUMBER, or none for a record that does not
// tell it. With the option ahead, the other topics are behind. A line without at is for play.
func (r *rental) playChanges(script string) {
	for line := range strings.SplitSeq(script, ";") {
		if !strings.Contains(line, "at=") {
			r.play(line)
			continue
		}
		r.lines = append(r.lines, strings.TrimSpace(line))
		words := strings.Fields(line)
		action, state, _ := strings.Cut(words[0], ">")
		words = append([]string{"see", "a", action, cmp.Or(state, "-"), "spec=rental"}, words[1:]...)
		a := args{Scenario: &scenario{T: r.T, Now: r.now}, At: line, Words: words}
		cmd := timedLine(a, r.shard)
		place, o := &typesv1.LogPlace{}, cmd.GetStep().Observation
		o.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, SeveralStreams: true, LogPlace: place}
		o.SourceBehind = a.Value("ahead") != ""
		if _, err := fmt.Sscanf(a.Value("place"), "%d/%d", &place.Log, &place.Major); err == nil {
			o.Reading.Database = 1
		}
		FitLogPlace(cmd.GetStep(), r.level)
		r.apply(cmd)
	}
}

func TestChangesHaveTheOrderOfTheirLog(t *testing.T) {
	const (
		created = "->new mode=begins at=a/1 t=1s place=1/1"
		early   = "new --[activate]-> active"
		open    = early + " (no_log_place)"
	)
	for _, tt := range []struct{ name, order, activate, want string }{
		{"a lock wait", "t=5s place=1/2", "t=2s place=1/3", ""},
		{"a fault behind a lock wait", "t=2s place=1/3", "t=5s place=1/2", "activate; order"},
		{"one second", "t=2s place=1/2", "t=2s place=1/3", ""},
		{"a fault in one second", "t=2s place=1/3", "t=2s place=1/2", "activate; order"},
		{"one transaction", "t=5s place=1/2", "t=2s place=1/2", ""},
		{"a failover", "t=2s place=1/9", "t=5s place=2/1", ""},
		{"to a slower clock", "t=5s place=1/9", "t=2s place=2/1", open},
		{"a fault long before a failover", "t=8m place=2/1", "t=2s place=1/9", "activate; order"},
		{"a log that begins anew", "t=2s place=1/9", "t=8m place=1/2", ""},
		{"or a very long lock wait", "t=8m place=1/2", "t=2s place=1/3", open},
		{"no places", "t=2s place=none", "t=5s place=none", ""},
		{"a lock wait without places", "t=5s place=none", "t=2s place=none", open},
		{"or with one", "t=5s place=1/2", "t=2s place=none", open},
		{"a fault that no wait explains", "t=8m place=none", "t=2s place=none", "activate; order"},
	} {
		order, activate := "order at=b/1 "+tt.order, "activate at=c/1 "+tt.activate
		const held = " mode=skip_unknown ahead=1"
		for _, lines := range [][]string{
			{created, order, activate},
			{created, activate, order},
			{order + held, activate + held, created},
			{activate + held, order + held, created},
		} {
			r := newRental(t, "plan", feature.LogPlaces)
			r.playChanges(strings.Join(lines, ";"))
			if got := r.named(); got != tt.want {
				t.Errorf("%s: got %q, want %q, after %s", tt.name, got, tt.want, r)
			}
		}
	}
}

func TestLogPlacesBesideOtherEvidence(t *testing.T) {
	const (
		created  = "->new mode=begins at=a/1 t=1s place=1/1; "
		lockWait = "activate at=c/1 t=2s place=1/3"
		level    = feature.LogPlaces
		ordered  = "order at=b/1 t=5s place=1/2; "
	)
	for _, tt := range []struct {
		name, script, want string
		level              uint32
	}{
		{"the level before", created + ordered + lockWait, "activate; order", level - 1},
		{"a step from that level", created + ordered + "upgrade; " + lockWait, "new --[activate]-> active (no_log_place)", level - 1},
		{"one topic needs no places", created + "activate at=b/1 t=5s place=none; order at=b/2 t=2s place=none", "activate; order", level},
		{"nor does it follow them", created + "order at=b/1 t=2s place=1/9; activate at=b/2 t=3s place=1/2", "", level},
		{"a service tells of the same change", created + "order at=b/1 t=2s place=1/2; order t=9.1s", "", level},
		{"or of one after it arrived", created + "order at=b/1 t=9m59s place=1/2; minutes_later; order t=10m3.1s", "order", level},
		{"a change waits for a service", created + "order t=5.1s; " + lockWait, "new --[activate]-> active (two_reporters)", level},
		{"not once it arrived", created + "activate at=c/1 t=9m59s place=1/3; minutes_later; order t=10m3s", "activate; order", level},
		{"nor if its time is exact", created + "order t=5.1s; activate at=c/1 t=2.2s place=1/3", "activate; order", level},
		{
			"a row that its transaction wrote before the beginning",
			"order at=b/1 t=1s place=1/1 mode=skip_unknown ahead=1; ->new mode=begins at=a/1 t=2s place=1/1; activate at=a/2 t=3s place=1/2",
			"", level,
		},
	} {
		r := newRental(t, "plan", tt.level)
		r.playChanges(tt.script)
		if got := r.named(); got != tt.want {
			t.Errorf("%s: got %q, want %q, after %s", tt.name, got, tt.want, r)
		}
	}
}

// A deletion that has waited for a lock is dated before the step that held the lock, which is still a step of its instance.
func TestADeletionWaitsForEarlierPlaces(t *testing.T) {
	for place, want := range map[string]string{"1/2": "activate", "1/4": ""} {
		r := newRental(t, "plan", feature.LogPlaces)
		r.playChanges("->new mode=begins at=a/1 t=1s place=1/1; - mode=forget ahead=1 at=a/2 t=2s place=1/3;" +
			"activate mode=skip_unknown at=b/1 t=5s place=" + place)
		if got := strings.Join(r.accusations(), "; "); got != want {
			t.Errorf("got %q, want %q, after %s", got, want, r)
		}
	}
}

// However topics are read and statements are dated, the verdicts are those of one service that has reported the same steps in order.
func TestTopicsGiveTheVerdictsOfTheirLog(t *testing.T) {
	actions := []string{"pay", "credit n=2", "credit n=1", "charge n=1", "charge n=2", "lend", "return", "close"}
	for seed := range uint64(100) {
		dice := rand.New(rand.NewPCG(seed, 1))
		inOrder, topics := newRental(t, "rental", feature.LogPlaces), newRental(t, "rental", feature.LogPlaces)
		inOrder.play("begin")
		unread := [][]string{{"->new mode=begins at=0/1 t=1s place=1/1"}, nil, nil}
		for place := range 1 + dice.IntN(20) {
			action, topic := actions[dice.IntN(len(actions))], dice.IntN(len(unread))
			inOrder.play(fmt.Sprintf("%s t=%ds", action, 10+place))
			began := 10 + place/3 - dice.IntN(2)*dice.IntN(9)
			line := fmt.Sprintf("%s mode=skip_unknown ahead=1 at=%d/%d t=%ds place=1/%[3]d", action, topic, 2+place, began)
			unread[topic] = append(unread[topic], line)
		}
		for {
			if unread = slices.DeleteFunc(unread, func(lines []string) bool { return len(lines) == 0 }); len(unread) == 0 {
				break
			}
			topic := dice.IntN(len(unread))
			topics.playChanges(unread[topic][0])
			unread[topic] = unread[topic][1:]
		}
		if got, want := topics.named(), inOrder.named(); got != want {
			t.Fatalf("got %q after %s\nwant %q, as after %s", got, topics, want, inOrder)
		}
	}
}
