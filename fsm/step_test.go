package fsm

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/testkit/filled"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestEveryFieldOfAStepIsPackedAndRestored(t *testing.T) {
	want := filled.All(&statev1.StepRecord{})
	r, in := judge.NewInstance()
	in.History.First = 10
	in.History.Append(restoreStep(want, new(machine.TransitionOf(want.Transition))), 1)
	var p recordstore.RecordCodec
	again, err := p.Unpack(r.Key, p.Pack(r), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := again.Live.History.At(10).Record(); !proto.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestEveryFieldOfAStepIsDecoded(t *testing.T) {
	full := filled.All(&statev1.Step{})
	full.After = nil // which would leave the step to package proto
	s := NewShard()
	for _, want := range []*statev1.Step{full, {Key: &statev1.Key{Id: "nothing of the step before"}}} {
		entry, err := machine.DecodeEntry(&s.machine.Decoder, machinetest.Encode(t, base, &statev1.Command{Kind: &statev1.Command_Step{Step: want}}), shardHandler{})
		if err != nil || !proto.Equal(entry.Commands[0].GetStep(), want) {
			t.Errorf("got %v, %v; want %v", entry, err, want)
		}
	}
}
