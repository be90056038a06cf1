package client

import (
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestDroppedCallsBeyondTheBoundShareOneNameWithoutAnInstance(t *testing.T) {
	d := newDroppedCalls(nil)
	for i := range maxDropped + 3 {
		d.add(stepCall{step: &spexv1.TransitionRequest{Id: strconv.Itoa(i), Action: "pay", EventTime: timestamppb.New(time.Unix(int64(i), 0))}}, true)
	}
	shared := d.calls[callName{}]
	if len(d.calls) != maxDropped+1 || d.count != 3 || shared == nil {
		t.Fatalf("%d names, and %d further calls", len(d.calls), d.count)
	}
	if shared.step.Id != "" || shared.step.EventTime.GetSeconds() != maxDropped {
		t.Errorf("the shared name is %v", shared.step)
	}
}
