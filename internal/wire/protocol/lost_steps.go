package protocol

import (
	"regexp"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file names the steps that their senders give up, so that Spex can mark their instances.

// NameLostStep returns what a mark needs of a step. It takes nil.
func NameLostStep(step *spexv1.TransitionRequest) *spexv1.MissingStep {
	if step == nil {
		return &spexv1.MissingStep{}
	}
	return &spexv1.MissingStep{
		Id: step.Id, Action: step.Action, RequestId: step.RequestId, EventTime: step.EventTime, Version: step.Version,
		HasNegative: HasNegative(step.Data),
	}
}

var negative = regexp.MustCompile(`^-[\d.]`)

// HasNegative reports whether a value in the data of a step begins like a negative number.
func HasNegative(data map[string]string) bool {
	for _, value := range data {
		if negative.MatchString(value) {
			return true
		}
	}
	return false
}
