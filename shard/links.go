package shard

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// The field numbers of statev1.Command.
const (
	commandLink      = 2
	commandNeedsLink = 3
)

// metLinks has the links of a call's commands that have succeeded in earlier entries. A machine knows the links of one entry only,
// so the leader takes a need that is met off its command. Only the goroutine that proposes uses it.
type metLinks map[uint64]bool

// noteMetLinks records the links that an entry has met, for the calls that have further commands.
func noteMetLinks(batch []item, outcomes []Applied) {
	for i, it := range batch {
		c, result := it.call, outcomes[i].Result
		succeeded := result.Err == nil && result.Value != nil
		if !succeeded || c.proposed == len(c.results) {
			continue
		}
		link, _, _ := findNumber(it.data, commandLink)
		if link == 0 {
			continue
		}
		if c.met == nil {
			c.met = metLinks{}
		}
		c.met[link] = true
	}
}

// without returns a command in wire form without its need, if that is met.
func (m metLinks) without(command []byte) []byte {
	if len(m) == 0 {
		return command
	}
	need, from, to := findNumber(command, commandNeedsLink)
	if !m[need] {
		return command
	}
	return slices.Concat(command[:from], command[to:])
}

// findNumber returns the value of an integer field in a command that encodeCommand has made, and where the field stands.
// The value is 0 without the field.
func findNumber(command []byte, field protowire.Number) (value uint64, from, to int) {
	for ; from < len(command); from = to {
		number, _, size := protowire.ConsumeField(command[from:])
		if size < 0 {
			break
		}
		to = from + size
		if number == field {
			value, _ = protowire.ConsumeVarint(command[from+protowire.SizeTag(field):])
			return value, from, to
		}
	}
	return 0, 0, 0
}
