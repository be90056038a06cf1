package ledger

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"github.com/spexio/spex/internal/model"
)

// The names of the kinds of deviations. They are part of the ids.
const (
	NameStep        = "step"
	NameRuleBroken  = "rule_broken"
	NameRuleOverdue = "rule_overdue"
	NameTimeout     = "timeout"
	NameLost        = "lost"
	NameUnlisted    = "unlisted"
	namePossible    = "possible"
)

// IDBytes is the length of a deviation's id, before it is written in hexadecimal. Among 10,000 deviations, two share an id in about one
// case of 20,000.
const IDBytes = 5

// ID returns the id of the deviation that a key stands for, in any version and namespace. Users and shards keep ids, so they never change.
func (k Key) ID() string {
	t := k.Transition
	return IDOf(k.Spec, k.KindName(), k.Rule, t.From, t.Action, t.To, strconv.Itoa(int(k.Reason)))
}

// IDOf hashes a list of names into the id of a deviation, in hexadecimal digits.
func IDOf(names ...string) string {
	text := make([]byte, 0, 256) // on the stack: a request for some ids computes the ids of all deviations
	for i, name := range names {
		if i > 0 {
			text = append(text, 0)
		}
		text = append(text, name...)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:IDBytes])
}

// KindName returns the kind of the deviation that a key stands for.
func (k Key) KindName() string {
	switch k.Kind {
	case Broken:
		return NameRuleBroken
	case Overdue:
		return NameRuleOverdue
	case Timeout:
		return NameTimeout
	case Lost:
		return NameLost
	case Possible:
		return namePossible
	}
	if k.Transition == (model.Transition{}) {
		return NameUnlisted
	}
	return NameStep
}
